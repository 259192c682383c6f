/* The sector cipher is OpenSSL's AES-256-XTS. */
#include <openssl/evp.h>

#include "storage/base/bytes.h"
#include "storage/base/prng.h"
#include "storage/sector_cipher.h"
#include "tests/test.h"

#define SECTOR 512u
#define SIZE (20u * SECTOR)

static uint8_t key[CIPHER_KEY_SIZE], nonce[CIPHER_BLOCK_SIZE], plain[SIZE], expected[SIZE];

static void fill(struct prng *prng, uint8_t *bytes, uint64_t size)
{
    for (uint64_t i = 0; i < size; i++) bytes[i] = (uint8_t)prng_below(prng, 256);
}

static void encrypt_with_openssl(uint64_t offset)
{
    EVP_CIPHER_CTX *context = EVP_CIPHER_CTX_new();
    for (uint64_t at = 0; at < SIZE; at += SECTOR) {
        uint8_t tweak[CIPHER_BLOCK_SIZE];
        int size = 0;
        memcpy(tweak, nonce, sizeof tweak);
        put_u64(tweak, get_u64(nonce) ^ (offset + at) / SECTOR);
        EXPECT_EQ(EVP_EncryptInit_ex2(context, EVP_aes_256_xts(), key, tweak, NULL), 1);
        EXPECT_EQ(EVP_EncryptUpdate(context, expected + at, &size, plain + at, SECTOR), 1);
    }
    EVP_CIPHER_CTX_free(context);
}

static void run(enum cipher_direction direction, uint64_t offset, uint8_t *data, uint64_t size)
{
    struct sector_cipher cipher;
    sector_cipher_init(&cipher, key, direction);
    sector_cipher_run(&cipher, nonce, offset, data, size);
    sector_cipher_close(&cipher);
}

TEST(sector_cipher, any_range_of_blocks_equals_the_xts_of_openssl)
{
    struct prng prng = prng_seed(1);
    uint8_t data[SIZE];
    fill(&prng, plain + SECTOR, SIZE - SECTOR); /* Zeros are encrypted too. */
    for (uint64_t start = 0; start < SIZE; start += CIPHER_BLOCK_SIZE) {
        const uint64_t offset = prng_below(&prng, UINT64_C(1) << 40) * SECTOR;
        const uint64_t size = align_up(1 + prng_below(&prng, SIZE - start), CIPHER_BLOCK_SIZE);
        fill(&prng, key, sizeof key);
        fill(&prng, nonce, sizeof nonce);
        encrypt_with_openssl(offset);
        memcpy(data, plain + start, size);
        run(CIPHER_ENCRYPT, offset + start, data, size);
        EXPECT_BYTES(data, expected + start, size);
        run(CIPHER_DECRYPT, offset + start, data, size);
        EXPECT_BYTES(data, plain + start, size);
    }
}

TEST(sector_cipher, f07_stored_zeros_stay_zeros_except_for_a_block_that_rots)
{
    uint8_t data[SECTOR] = {[40] = 1};
    run(CIPHER_DECRYPT, 0, data, sizeof data);
    for (uint32_t at = 0; at < SECTOR; at += 8)
        EXPECT_EQ(get_u64(data + at) != 0, at == 32 || at == 40);
}
