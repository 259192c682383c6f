/* Compares a JSON document with its copy on another server. RedisJSON does not round decimal numbers correctly, which
 * changes the last digits of about a tenth of all doubles. No digest can tolerate that, so the texts are compared. */
#include "client/kvctl/copy/verifier.h"

#include <float.h>
#include <math.h>

#include "node/types/json/document.h"

/* Such a parser truncates the digits, and rounds them, a power of ten, and the product. */
#define ROUNDINGS_MAX 4

/* Consumes a string, a number or one other byte of canonical text. */
static struct slice next_token(struct reader *in)
{
    const uint8_t *begin = in->at;
    const uint8_t first = reader_u8(in);
    if (first == '"') {
        for (uint8_t byte; (byte = reader_u8(in)) != '"' && !in->bad;) {
            if (byte == '\\') (void)reader_u8(in);
        }
    } else if (first == '-' || (first >= '0' && first <= '9')) {
        while (in->at != in->end && strchr(",]}", *in->at) == NULL) in->at++;
    }
    return slice_of(begin, (uint64_t)(in->at - begin));
}

static bool is_double(struct slice token)
{
    return token.size > 1 && document_kind_of(token) == DOCUMENT_NUMBER;
}

static bool are_close(struct slice a, struct slice b)
{
    if (!is_double(a) || !is_double(b)) return false;
    const double number = document_number(a);
    return fabs(number - document_number(b)) <=
           ROUNDINGS_MAX * DBL_EPSILON * fmax(fabs(number), DBL_MIN);
}

static bool differ_only_by_rounding(struct slice a, struct slice b)
{
    struct reader left = reader_of(a);
    struct reader right = reader_of(b);
    while (left.at != left.end && right.at != right.end) {
        const struct slice tokens[] = {next_token(&left), next_token(&right)};
        if (!slice_equal(tokens[0], tokens[1]) && !are_close(tokens[0], tokens[1])) return false;
    }
    return left.at == left.end && right.at == right.end;
}

/* Appends the canonical text of @value to @out. False if it is not a document. */
static bool read_document(struct ctl_import *import, const struct rdb_value *value, struct buf *out)
{
    struct rdb_reader reader;
    struct element document;
    rdb_read_begin(&reader, value, &import->room);
    if (reader.type != KEY_JSON || !ctl_import_next(&reader, &document)) return false;
    buf_append(out, document.value.data, document.value.size);
    return true;
}

/* JSON.GET is the second choice, because Redis 8.8 shortens the numbers of an array that fit a smaller type. */
static bool read_copy(struct target *target, const struct verifier_key *key, struct buf *out)
{
    struct rdb_value value;
    const struct resp_node *reply = target_try(target, key->database,
                                               TARGET_COMMAND("DUMP", key->key));
    if (reply->kind == RESP_BULK && rdb_payload_open(reply->text, &target->import->room, &value) &&
        read_document(target->import, &value, out))
        return true;
    reply = target_try(target, key->database, TARGET_COMMAND("JSON.GET", key->key));
    return reply->kind == RESP_BULK && ctl_import_canonicalize(reply->text, out);
}

bool verifier_is_rounded_copy(const struct verifier *verifier, const struct verifier_key *key,
                              const struct rdb_entry *entry)
{
    struct target *target = verifier->target;
    if (target->is_cluster || entry == NULL || key->copy.type != KEY_JSON) return false;
    struct ctl_digest same_content = key->copy;
    same_content.expiry_ms = entry->expiry_ms;
    if (ctl_digest_compare(&same_content, &key->copy, verifier->tolerance_ms) ==
        CTL_MATCH_DIFFERENT)
        return false;

    struct buf source = {0};
    struct buf copy = {0};
    const bool is_rounded = read_document(target->import, &entry->value, &source) &&
                            read_copy(target, key, &copy) &&
                            differ_only_by_rounding(buf_slice(&source), buf_slice(&copy));
    buf_close(&source);
    buf_close(&copy);
    return is_rounded;
}
