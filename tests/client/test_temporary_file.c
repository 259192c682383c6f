/* kvctl's temporary files hold ciphertext, and are read as plaintext. */
#include <errno.h>
#include <unistd.h>

#include "client/kvctl/backup/temporary.h"
#include "client/kvctl/backup/temporary_file.h"
#include "tests/test.h"

#define PIECE_SIZE 300007u
#define SIZE (UINT64_C(40) * PIECE_SIZE)

TEST(temporary_file, reads_give_the_plaintext_in_any_order)
{
    static uint8_t piece[PIECE_SIZE], stored[PIECE_SIZE];
    struct prng prng = prng_seed(1);
    struct temporary_file *file = temporary_file_create(temporary_root());
    for (uint32_t i = 0; i < PIECE_SIZE; i++) piece[i] = (uint8_t)prng_below(&prng, 256);
    while (file->size < SIZE) EXPECT_TRUE(temporary_file_append(file, slice_of(piece, PIECE_SIZE)));
    EXPECT_EQ(pread(file->handle, stored, PIECE_SIZE, 0), PIECE_SIZE);
    EXPECT_TRUE(memmem(stored, PIECE_SIZE, piece, 8) == NULL);

    for (uint64_t i = 0; i < 40; i++) {
        memset(stored, 0, PIECE_SIZE);
        EXPECT_EQ(temporary_file_read(file, i * 7 * PIECE_SIZE % SIZE, stored, PIECE_SIZE), OK);
        EXPECT_EQ(memcmp(stored, piece, PIECE_SIZE), 0);
    }
    temporary_file_destroy(file);
}

TEST(temporary_file, a_missing_directory_is_reported)
{
    EXPECT_TRUE(temporary_file_create("no such directory") == NULL);
    EXPECT_EQ(errno, ENOENT);
}
