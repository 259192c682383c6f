#include "client/kvctl/backup/age_header.h"

#include <sodium.h>

#include "storage/base/check.h"

#define MAGIC "age-encryption.org/"
#define VERSION_LINE MAGIC "v1\n"
#define ARMOR_LINE "-----BEGIN AGE ENCRYPTED FILE-----"
#define FILE_KEY_SIZE 16u
#define WRAPPED_SIZE (FILE_KEY_SIZE + crypto_aead_chacha20poly1305_ietf_ABYTES)
#define NONCE_SIZE 16u
#define MAC_SIZE crypto_auth_hmacsha256_BYTES
#define MAC_DIGITS 43u
#define BODY_COLUMNS 64u
#define BASE64 sodium_base64_VARIANT_ORIGINAL_NO_PADDING

static const uint8_t zero_nonce[crypto_aead_chacha20poly1305_ietf_NPUBBYTES];

/* HKDF-SHA-256 (RFC 5869) with one block of output. */
static void derive(struct slice secret, struct slice salt, const char *label,
                   uint8_t key[AGE_KEY_SIZE])
{
    const uint8_t block = 1;
    crypto_auth_hmacsha256_state state;
    crypto_auth_hmacsha256_init(&state, salt.data, salt.size);
    crypto_auth_hmacsha256_update(&state, secret.data, secret.size);
    crypto_auth_hmacsha256_final(&state, key);
    crypto_auth_hmacsha256_init(&state, key, AGE_KEY_SIZE);
    crypto_auth_hmacsha256_update(&state, (const uint8_t *)label, strlen(label));
    crypto_auth_hmacsha256_update(&state, &block, 1);
    crypto_auth_hmacsha256_final(&state, key);
}

/* The public keys of one key exchange, in the order in which they form the salt. */
struct exchange {
    uint8_t ephemeral[AGE_KEY_SIZE];
    uint8_t recipient[AGE_KEY_SIZE];
};

/* False if the shared secret is all zeros. */
static bool derive_wrap_key(const uint8_t *secret, const uint8_t *peer,
                            const struct exchange *exchange, uint8_t key[AGE_KEY_SIZE])
{
    uint8_t shared[AGE_KEY_SIZE];
    if (crypto_scalarmult(shared, secret, peer) != 0) return false;
    derive(slice_of(shared, sizeof shared), slice_of(exchange, sizeof *exchange), MAGIC "v1/X25519",
           key);
    sodium_memzero(shared, sizeof shared);
    return true;
}

static void compute_mac(const uint8_t *file_key, struct slice header, uint8_t mac[MAC_SIZE])
{
    uint8_t key[AGE_KEY_SIZE];
    derive(slice_of(file_key, FILE_KEY_SIZE), slice_text(""), "header", key);
    crypto_auth_hmacsha256(mac, header.data, header.size, key);
    sodium_memzero(key, sizeof key);
}

static void write_line(struct buf *out, const char *start, const uint8_t *bytes, size_t size)
{
    char text[BODY_COLUMNS];
    buf_printf(out, "%s%s\n", start, sodium_bin2base64(text, sizeof text, bytes, size, BASE64));
}

static void write_stanza(const uint8_t *recipient, const uint8_t *file_key, struct buf *out)
{
    struct exchange exchange;
    uint8_t secret[AGE_KEY_SIZE];
    uint8_t key[AGE_KEY_SIZE];
    uint8_t wrapped[WRAPPED_SIZE];
    randombytes_buf(secret, sizeof secret);
    crypto_scalarmult_base(exchange.ephemeral, secret);
    memcpy(exchange.recipient, recipient, AGE_KEY_SIZE);
    CHECK(derive_wrap_key(secret, recipient, &exchange, key)); /* Validated when it was loaded. */
    crypto_aead_chacha20poly1305_ietf_encrypt(wrapped, NULL, file_key, FILE_KEY_SIZE, NULL, 0, NULL,
                                              zero_nonce, key);
    write_line(out, "-> X25519 ", exchange.ephemeral, AGE_KEY_SIZE);
    write_line(out, "", wrapped, sizeof wrapped);
    sodium_memzero(secret, sizeof secret);
    sodium_memzero(key, sizeof key);
}

void age_header_write(const struct age_keys *recipients, struct buf *out,
                      uint8_t payload_key[AGE_KEY_SIZE])
{
    uint8_t file_key[FILE_KEY_SIZE];
    uint8_t mac[MAC_SIZE];
    const uint64_t start = out->size;
    CHECK(recipients->count > 0);
    randombytes_buf(file_key, sizeof file_key);
    buf_text(out, VERSION_LINE);
    for (uint32_t i = 0; i < recipients->count; i++)
        write_stanza(recipients->keys[i], file_key, out);
    buf_text(out, "---");
    compute_mac(file_key, slice_of(out->data + start, out->size - start), mac);
    write_line(out, " ", mac, sizeof mac);
    uint8_t *nonce = buf_extend(out, NONCE_SIZE);
    randombytes_buf(nonce, NONCE_SIZE);
    derive(slice_of(file_key, sizeof file_key), slice_of(nonce, NONCE_SIZE), "payload",
           payload_key);
    sodium_memzero(file_key, sizeof file_key);
}

static bool consume(struct slice *text, const char *prefix)
{
    const size_t size = strlen(prefix);
    if (text->size < size || memcmp(text->data, prefix, size) != 0) return false;
    *text = slice_of(text->data + size, text->size - size);
    return true;
}

bool age_is_encrypted(struct slice start)
{
    return consume(&start, MAGIC) || consume(&start, ARMOR_LINE);
}

/* Unlike input_line(), accepts only LF. */
static bool read_line(struct slice *text, struct slice *line)
{
    const uint8_t *end = memchr(text->data, '\n', text->size);
    if (end == NULL) return false;
    *line = slice_of(text->data, (uint64_t)(end - text->data));
    *text = slice_of(end + 1, text->size - line->size - 1);
    return true;
}

/* True if @text is the canonical encoding of exactly @size bytes. */
static bool decode(struct slice text, uint8_t *bytes, size_t size)
{
    size_t decoded = 0;
    /* libsodium 1.0.18 accepts bytes outside ASCII as digits. */
    for (uint64_t i = 0; i < text.size; i++) {
        if (text.data[i] > 0x7f) return false;
    }
    return sodium_base642bin(bytes, size, (const char *)text.data, text.size, NULL, &decoded, NULL,
                             BASE64) == 0 &&
           decoded == size;
}

struct unwrapping {
    const struct age_keys *identities;
    uint8_t file_key[FILE_KEY_SIZE];
    bool has_file_key;
    bool has_x25519;
};

static bool unwrap(struct unwrapping *state, struct slice argument, struct slice body)
{
    struct exchange exchange;
    uint8_t wrapped[WRAPPED_SIZE];
    uint8_t key[AGE_KEY_SIZE];
    if (!decode(argument, exchange.ephemeral, AGE_KEY_SIZE)) return false;
    if (!decode(body, wrapped, sizeof wrapped)) return false;
    state->has_x25519 = true;
    for (uint32_t i = 0; i < state->identities->count && !state->has_file_key; i++) {
        const uint8_t *secret = state->identities->keys[i];
        crypto_scalarmult_base(exchange.recipient, secret);
        if (!derive_wrap_key(secret, exchange.ephemeral, &exchange, key)) return false;
        state->has_file_key = crypto_aead_chacha20poly1305_ietf_decrypt(
                                  state->file_key, NULL, NULL, wrapped, sizeof wrapped, NULL, 0,
                                  zero_nonce, key) == 0;
        sodium_memzero(key, sizeof key);
    }
    return true;
}

/* True if @line consists of words of visible ASCII characters, separated by single spaces. */
static bool are_arguments(struct slice line)
{
    uint8_t previous = ' ';
    for (uint64_t i = 0; i < line.size; previous = line.data[i++]) {
        if (line.data[i] < ' ' || line.data[i] > '~' || (line.data[i] == ' ' && previous == ' '))
            return false;
    }
    return previous != ' ';
}

/* Skips stanzas of other types. False if the stanza is malformed. */
static bool read_stanza(struct unwrapping *state, struct slice *text)
{
    struct slice arguments;
    struct slice body;
    if (!consume(text, "-> ") || !read_line(text, &arguments) || !read_line(text, &body))
        return false;
    if (consume(&arguments, "X25519 ")) return unwrap(state, arguments, body);
    if (!are_arguments(arguments) || slice_equal(arguments, slice_text("X25519"))) return false;
    uint8_t bytes[BODY_COLUMNS];
    while (body.size <= BODY_COLUMNS && decode(body, bytes, body.size * 3 / 4)) {
        if (body.size < BODY_COLUMNS) return true;
        if (!read_line(text, &body)) break;
    }
    return false;
}

static enum err corrupt(char *message)
{
    return err_say(ERR_CORRUPT, message, "the age header is corrupt; use another copy");
}

/* @header ends with the "---" before the MAC. */
static enum err authenticate(struct unwrapping *state, struct slice header, const uint8_t *mac,
                             char *message)
{
    uint8_t expected[MAC_SIZE];
    struct slice text = header;
    if (!consume(&text, VERSION_LINE)) return corrupt(message);
    do {
        if (!read_stanza(state, &text)) return corrupt(message);
    } while (!slice_equal(text, slice_text("---")));
    if (!state->has_x25519) {
        return err_say(ERR_PERMISSION, message,
                       "the data is encrypted with a passphrase, a post-quantum key, an SSH key or "
                       "a plugin; decrypt it first with `age -d`");
    }
    if (state->identities->count == 0) {
        return err_say(ERR_PERMISSION, message,
                       "the data is encrypted; pass the private key with --identity FILE");
    }
    if (!state->has_file_key) {
        return err_say(ERR_PERMISSION, message,
                       "no key in the --identity file decrypts the data; use the private key of "
                       "one of its recipients");
    }
    compute_mac(state->file_key, header, expected);
    return sodium_memcmp(mac, expected, MAC_SIZE) == 0 ? OK : corrupt(message);
}

enum err age_header_read(const struct age_keys *identities, struct slice data, uint64_t *size,
                         uint8_t payload_key[AGE_KEY_SIZE], char *message)
{
    if (data.size < strlen(ARMOR_LINE)) return ERR_MORE;
    if (consume(&data, ARMOR_LINE)) {
        return err_say(
            ERR_PERMISSION, message,
            "ASCII-armored age files are not supported; decrypt the file first with `age -d`");
    }
    const uint8_t *footer = memmem(data.data, data.size, "\n--- ", 5);
    if (footer == NULL) return ERR_MORE;
    struct reader reader = reader_of(data);
    const struct slice header = reader_bytes(&reader, (uint64_t)(footer - data.data) + 4);
    (void)reader_u8(&reader); /* The space. */
    const struct slice digits = reader_bytes(&reader, MAC_DIGITS);
    const uint8_t line_end = reader_u8(&reader);
    const struct slice nonce = reader_bytes(&reader, NONCE_SIZE);
    if (reader.bad) return ERR_MORE;
    uint8_t mac[MAC_SIZE];
    if (line_end != '\n' || !decode(digits, mac, sizeof mac)) return corrupt(message);

    struct unwrapping state = {.identities = identities};
    const enum err err = authenticate(&state, header, mac, message);
    if (err == OK) derive(slice_of(state.file_key, FILE_KEY_SIZE), nonce, "payload", payload_key);
    sodium_memzero(&state, sizeof state);
    *size = (uint64_t)(reader.at - data.data);
    return err;
}
