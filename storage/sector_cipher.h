/* sector_cipher.h - AES-256-XTS (IEEE 1619) with 512-byte sectors, for any range of 16-byte blocks of a file.
 *
 * The tweak of a sector is the file's nonce, with the sector number XORed into its first 8 bytes. OpenSSL's own XTS
 * mode must be initialized again for every sector, and cannot begin within one. This module therefore computes the XTS
 * masks, and calls OpenSSL's AES once for many sectors. The ciphertext is the same. */
#ifndef KV_STORAGE_SECTOR_CIPHER_H
#define KV_STORAGE_SECTOR_CIPHER_H

#include <stdint.h>

#define CIPHER_KEY_SIZE 64u
#define CIPHER_BLOCK_SIZE 16u

enum cipher_direction { CIPHER_DECRYPT, CIPHER_ENCRYPT };

/* For one thread at a time. */
struct sector_cipher {
    struct evp_cipher_ctx_st *data, *tweak;
    enum cipher_direction direction;
};

void sector_cipher_init(struct sector_cipher *cipher, const uint8_t key[CIPHER_KEY_SIZE],
                        enum cipher_direction direction);
/* Wipes the key. @cipher may be all zeros. */
void sector_cipher_close(struct sector_cipher *cipher);
/* Encrypts or decrypts in place the @size bytes that are at @offset of a file. Both are multiples of the block size.
 * A block of zeros decrypts to zeros: it was preallocated, or a crash has lost its write. */
void sector_cipher_run(struct sector_cipher *cipher, const uint8_t nonce[CIPHER_BLOCK_SIZE],
                       uint64_t offset, uint8_t *data, uint64_t size);

#endif
