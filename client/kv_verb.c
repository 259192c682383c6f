#include "client/kv_verb.h"

#include <stdio.h>

#define NUMBER_SIZE 40u
/* Seconds, in a fixed width so that each attempt can patch them in place. */
#define NO_TIMEOUT "000000000.000"
#define WAIT_MAX_MS 999999999999
#define INLINE_ARGS_MAX 8u

enum reply_kind { REPLY_NONE, REPLY_FOUND, REPLY_NUMBER, REPLY_ONE, REPLY_MANY, REPLY_KEY };

/* Placeholders for arguments: %b bytes, %i an integer, %d a double, %e a list end, %w milliseconds to wait. Arrays with
 * a count: %B bytes, %F fields, %M members with scores. */
static const struct {
    const char *words;
    unsigned flags;
    enum reply_kind reply_kind;
    const char *parts; /* for kv_told_elements() */
} verbs[] = {
    [KV_DO_READ] = {"KV.GET %b", KV_READ, REPLY_KEY, NULL},
    [KV_DO_READ_TOKEN] = {"KV.GET %b AT %b", KV_READ, REPLY_KEY, NULL},
    [KV_DO_READ_AT] = {"KV.GET %b AT %i", KV_READ, REPLY_KEY, NULL},
    [KV_DO_PEXPIRE] = {"PEXPIRE %b %i", KV_WRITE, REPLY_FOUND, NULL},
    [KV_DO_HSET] = {"HSET %b %F", KV_WRITE, REPLY_NUMBER, NULL},
    [KV_DO_HGET] = {"HGET %b %b", KV_READ, REPLY_ONE, "v"},
    [KV_DO_HGETALL] = {"HGETALL %b", KV_READ, REPLY_MANY, "nv"},
    [KV_DO_HDEL] = {"HDEL %b %B", KV_WRITE, REPLY_NUMBER, NULL},
    [KV_DO_HINCRBY] = {"HINCRBY %b %b %i", KV_WRITE, REPLY_NUMBER, NULL},
    [KV_DO_HLEN] = {"HLEN %b", KV_READ, REPLY_NUMBER, NULL},
    [KV_DO_LPUSH] = {"LPUSH %b %B", KV_WRITE, REPLY_NUMBER, NULL},
    [KV_DO_RPUSH] = {"RPUSH %b %B", KV_WRITE, REPLY_NUMBER, NULL},
    [KV_DO_LPOP] = {"LPOP %b", KV_WRITE, REPLY_ONE, "v"},
    [KV_DO_RPOP] = {"RPOP %b", KV_WRITE, REPLY_ONE, "v"},
    [KV_DO_BLPOP] = {"BLPOP %B %w", KV_WRITE, REPLY_ONE, "kv"},
    [KV_DO_BRPOP] = {"BRPOP %B %w", KV_WRITE, REPLY_ONE, "kv"},
    [KV_DO_LMOVE] = {"LMOVE %b %b %e %e", KV_WRITE, REPLY_ONE, "v"},
    [KV_DO_BLMOVE] = {"BLMOVE %b %b %e %e %w", KV_WRITE, REPLY_ONE, "v"},
    [KV_DO_LRANGE] = {"LRANGE %b %i %i", KV_READ, REPLY_MANY, "v"},
    [KV_DO_LTRIM] = {"LTRIM %b %i %i", KV_WRITE, REPLY_NONE, NULL},
    [KV_DO_LREM] = {"LREM %b %i %b", KV_WRITE, REPLY_NUMBER, NULL},
    [KV_DO_LLEN] = {"LLEN %b", KV_READ, REPLY_NUMBER, NULL},
    [KV_DO_SADD] = {"SADD %b %B", KV_WRITE, REPLY_NUMBER, NULL},
    [KV_DO_SREM] = {"SREM %b %B", KV_WRITE, REPLY_NUMBER, NULL},
    [KV_DO_SISMEMBER] = {"SISMEMBER %b %b", KV_READ, REPLY_NUMBER, NULL},
    [KV_DO_SMEMBERS] = {"SMEMBERS %b", KV_READ, REPLY_MANY, "n"},
    [KV_DO_SCARD] = {"SCARD %b", KV_READ, REPLY_NUMBER, NULL},
    [KV_DO_ZADD] = {"ZADD %b %M", KV_WRITE, REPLY_NUMBER, NULL},
    [KV_DO_ZREM] = {"ZREM %b %B", KV_WRITE, REPLY_NUMBER, NULL},
    [KV_DO_ZSCORE] = {"ZSCORE %b %b", KV_READ, REPLY_ONE, "s"},
    [KV_DO_ZINCRBY] = {"ZINCRBY %b %d %b", KV_WRITE, REPLY_ONE, "s"},
    [KV_DO_ZRANK] = {"ZRANK %b %b", KV_READ, REPLY_NUMBER, NULL},
    [KV_DO_ZRANGE] = {"ZRANGE %b %i %i WITHSCORES", KV_READ, REPLY_MANY, "ns"},
    [KV_DO_ZREVRANGE] = {"ZREVRANGE %b %i %i WITHSCORES", KV_READ, REPLY_MANY, "ns"},
    [KV_DO_ZRANGEBYSCORE] = {"ZRANGEBYSCORE %b %d %d WITHSCORES LIMIT 0 %i", KV_READ, REPLY_MANY,
                             "ns"},
    [KV_DO_ZPOPMIN] = {"ZPOPMIN %b", KV_WRITE, REPLY_ONE, "ns"},
    [KV_DO_BZPOPMIN] = {"BZPOPMIN %B %w", KV_WRITE, REPLY_ONE, "kns"},
    [KV_DO_ZCARD] = {"ZCARD %b", KV_READ, REPLY_NUMBER, NULL},
};

/* A command under construction. Only a command with a list argument needs more than the inline space. */
struct words {
    const struct kv_allocator *allocator;
    struct kv_bytes *args;
    size_t count;
    char *digits; /* for the next number */
    int64_t wait_ms;
    enum kv_err err;
    struct kv_buffer memory;
    struct kv_bytes inline_args[INLINE_ARGS_MAX];
    char inline_digits[INLINE_ARGS_MAX * NUMBER_SIZE];
};

static void add(struct words *words, struct kv_bytes word)
{
    words->args[words->count++] = word;
}

static void add_digits(struct words *words)
{
    add(words, kv_text(words->digits));
    words->digits += NUMBER_SIZE;
}

static void add_integer(struct words *words, int64_t number)
{
    (void)snprintf(words->digits, NUMBER_SIZE, "%lld", (long long)number);
    add_digits(words);
}

/* The application's locale may use a different, possibly multi-byte, decimal point. */
static void add_double(struct words *words, double number)
{
    (void)snprintf(words->digits, NUMBER_SIZE, "%.17g", number);
    char *point = words->digits + strspn(words->digits, "+-0123456789einfa");
    const char *rest = point + strcspn(point, "0123456789");
    if (rest != point) {
        *point = '.';
        memmove(point + 1, rest, strlen(rest) + 1);
    }
    add_digits(words);
}

static bool reserve(struct words *words, size_t count)
{
    const size_t capacity = INLINE_ARGS_MAX + 2 * count;
    if (count == 0 || count > KV_ARGS_MAX) {
        words->err = KV_ERR_INVALID;
    } else if (!kv_buffer_grow(words->allocator, &words->memory,
                               capacity * (sizeof *words->args + NUMBER_SIZE))) {
        words->err = KV_ERR_NOMEM;
    } else {
        words->args = memcpy(words->memory.data, words->args, words->count * sizeof *words->args);
        words->digits = (char *)(words->args + capacity);
    }
    return words->err == KV_OK;
}

static void add_list(struct words *words, va_list *arguments)
{
    const struct kv_bytes *list = va_arg(*arguments, const struct kv_bytes *);
    const size_t count = va_arg(*arguments, size_t);
    if (!reserve(words, count)) return;
    for (size_t i = 0; i < count; i++) add(words, list[i]);
}

static void add_elements(struct words *words, va_list *arguments, bool has_scores)
{
    const struct kv_element *list = va_arg(*arguments, const struct kv_element *);
    const size_t count = va_arg(*arguments, size_t);
    if (!reserve(words, count)) return;
    for (size_t i = 0; i < count; i++) {
        if (has_scores) add_double(words, list[i].score);
        add(words, list[i].name);
        if (!has_scores) add(words, list[i].value);
    }
}

static void add_argument(struct words *words, char kind, va_list *arguments)
{
    switch (kind) {
    case 'b': add(words, va_arg(*arguments, struct kv_bytes)); break;
    case 'i': add_integer(words, va_arg(*arguments, int64_t)); break;
    case 'd': add_double(words, va_arg(*arguments, double)); break;
    case 'e': add(words, kv_text(va_arg(*arguments, int) == KV_LEFT ? "LEFT" : "RIGHT")); break;
    case 'B': add_list(words, arguments); break;
    case 'w':
        words->wait_ms = va_arg(*arguments, int64_t);
        add(words, KV_TEXT(NO_TIMEOUT));
        break;
    default: add_elements(words, arguments, kind == 'M');
    }
}

enum kv_err kv_verb_add(const struct kv_once *once, struct kv_batch *batch, enum kv_verb verb,
                        va_list arguments)
{
    struct words words = {
        .allocator = batch->allocator, .args = words.inline_args, .digits = words.inline_digits};
    va_list left;
    va_copy(left, arguments);
    for (const char *at = verbs[verb].words; *at != 0; at += strspn(at, " ")) {
        const size_t size = strcspn(at, " ");
        if (*at == '%') {
            add_argument(&words, at[1], &left);
        } else {
            add(&words, kv_bytes_of(at, size));
        }
        at += size;
    }
    va_end(left);
    if (words.err == KV_OK) {
        words.err = kv_once_add(once, batch, verbs[verb].flags, words.args, words.count);
    }
    if (words.err == KV_OK && batch->blocks) {
        const int64_t wait_ms = words.wait_ms > 0 ? words.wait_ms : 1;
        batch->wait_end_ms = wait_ms > WAIT_MAX_MS ? KV_NEVER : kv_now_ms() + wait_ms;
    }
    kv_buffer_close(words.allocator, &words.memory);
    return words.err;
}

void kv_verb_update_timeout(struct kv_batch *batch, int64_t now)
{
    char text[NUMBER_SIZE];
    const size_t size = sizeof NO_TIMEOUT - 1;
    if (batch->wait_end_ms == KV_NEVER) return;
    const long long left_ms = batch->wait_end_ms > now ? batch->wait_end_ms - now : 1;
    (void)snprintf(text, sizeof text, "%09lld.%03lld", left_ms / 1000, left_ms % 1000);
    memcpy(batch->out.data + batch->out.size - 2 - size, text, size);
}

static enum kv_err read_reply(struct kv_told *told, enum kv_verb verb, struct kv_result *result)
{
    const struct kv_reply *reply = result->reply;
    const enum reply_kind reply_kind = verbs[verb].reply_kind;
    if (reply->type == KV_NIL) return KV_ERR_NOT_FOUND;
    if (reply_kind == REPLY_NONE) return KV_OK;
    if (reply_kind == REPLY_KEY) return kv_told_key(told, result);
    if (reply_kind == REPLY_NUMBER || reply_kind == REPLY_FOUND) {
        if (reply->type != KV_INTEGER) return KV_ERR_INVALID;
        result->integer = reply->integer;
        return reply_kind == REPLY_FOUND && reply->integer == 0 ? KV_ERR_NOT_FOUND : KV_OK;
    }
    const enum kv_err err = kv_told_elements(told, reply, verbs[verb].parts, &result->elements);
    const bool is_missing = reply_kind == REPLY_ONE && result->elements.count == 0;
    return err == KV_OK && is_missing ? KV_ERR_NOT_FOUND : err;
}

static const char *error_message(enum kv_err err, enum reply_kind reply_kind)
{
    const bool is_key = reply_kind == REPLY_KEY || reply_kind == REPLY_FOUND;
    switch (err) {
    case KV_ERR_NOT_FOUND: return is_key ? "there is no such key" : "there is no such element";
    case KV_ERR_COMPACTED: return "COMPACTED the revision was dropped while the key was read";
    case KV_ERR_NOMEM: return "no memory for the elements";
    default: return KV_STRANGE_ANSWER;
    }
}

enum kv_err kv_verb_read(struct kv_told *told, enum kv_verb verb, struct kv_result *result,
                         char *message)
{
    const enum kv_err err = read_reply(told, verb, result);
    if (err == KV_OK) return err;
    (void)snprintf(message, KV_MESSAGE_SIZE, "%s", error_message(err, verbs[verb].reply_kind));
    if (err != KV_ERR_NOT_FOUND && verbs[verb].flags != KV_READ) return KV_ERR_UNKNOWN;
    return err == KV_ERR_INVALID ? KV_ERR_FAILED : err;
}
