/* fuzz_age.c - any bytes as an age file and as a key file. */
#include "client/kvctl/backup/age.h"
#include "storage/base/check.h"

/* The corpus contains PLAINTEXT, encrypted to this key. */
#define TEST_KEY "AGE-SECRET-KEY-1UTX085HWJTH0EZD4UGMXHK4WS6JZM86JMHWVP0NWL9KPT8J8JT0SV5LMP2"
#define PLAINTEXT "backup"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static enum err decrypt(const struct age_keys *keys, struct slice input, uint64_t split)
{
    char message[ERR_MESSAGE_SIZE];
    struct buf plain = {0};
    struct reader parts = reader_of(input);
    struct age_reader *reader = age_reader_create(keys);
    enum err err = age_read(reader, reader_bytes(&parts, split), false, &plain, message);
    if (err == OK)
        err = age_read(reader, reader_bytes(&parts, input.size - split), true, &plain, message);
    CHECK(slice_equal(buf_slice(&plain), slice_text(err == OK ? PLAINTEXT : "")));
    age_reader_destroy(reader);
    buf_close(&plain);
    return err;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct slice input = slice_of(data, size);
    char message[ERR_MESSAGE_SIZE];
    struct age_keys keys;
    if (age_parse_identities(input, "input", &keys, message) == OK) CHECK(keys.count > 0);
    CHECK(age_parse_identities(slice_text(TEST_KEY), "key", &keys, message) == OK);
    CHECK(decrypt(&keys, input, 0) == decrypt(&keys, input, size / 2));
    return 0;
}
