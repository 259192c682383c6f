#include "node/replication/forwarding/fingerprint.h"

#include "node/engine/eval.h"
#include "node/replication/forwarding/relay.h"
#include "node/runtime/context.h"
#include "node/session/session.h"
#include "node/session/traits.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/limits.h"
#include "storage/base/sha1.h"

const char *fingerprint_name(const struct command *command)
{
    return traits_is_internal(command) ? command->public_name : command->name;
}

/* The arguments that precede the client's search differ between attempts. */
static struct fingerprint_request unwrap(struct fingerprint_request request)
{
    uint32_t at = 0;
    if (traits_has(request.command, TRAIT_SHARD_PART)) at = FINGERPRINT_SHARD_PART_AT;
    if (traits_has(request.command, TRAIT_ROUND) && traits_is_search(request.command))
        at = FINGERPRINT_ROUND_AT;
    if (at < request.count) {
        request.args += at;
        request.count -= at;
    }
    return request;
}

/* A client may send EVALSHA first and retry with EVAL, as ioredis does after it reconnects. The script's digest
 * therefore replaces the first two arguments of both. */
static bool has_digest(struct fingerprint_request request)
{
    if (request.count < 2) return false;
    if (request.command->script == SCRIPT_BY_SHA) return request.args[1].size == SHA1_TEXT_SIZE;
    return request.command->script == SCRIPT_BY_TEXT &&
           request.args[1].size <= FINGERPRINT_SCRIPT_SIZE_MAX;
}

static uint64_t size_of(struct fingerprint_request request)
{
    const uint32_t first = has_digest(request) ? 2 : 0;
    uint64_t size = first > 0 ? SHA1_TEXT_SIZE : 0;
    for (uint32_t i = first; i < request.count; i++) size += request.args[i].size;
    return size;
}

/* The case of a command's name or a digest makes no difference. */
static uint64_t hash_folded(struct slice word, uint32_t padded_size)
{
    uint8_t folded[SHA1_TEXT_SIZE] = {0};
    STATIC_CHECK(FINGERPRINT_NAME_SIZE <= SHA1_TEXT_SIZE, "a name fits too");
    for (uint64_t i = 0; i < word.size && i < padded_size; i++) folded[i] = word.data[i] | 0x20;
    return hash64(folded, padded_size);
}

static uint64_t hash_digest(struct fingerprint_request request)
{
    char digest[SHA1_TEXT_SIZE + 1];
    if (request.command->script == SCRIPT_BY_SHA)
        return hash_folded(request.args[1], SHA1_TEXT_SIZE);
    sha1_text(request.args[1], digest);
    return hash_folded(slice_text(digest), SHA1_TEXT_SIZE);
}

static uint64_t hash_of(struct fingerprint_request request)
{
    const bool is_script = has_digest(request);
    uint64_t hash = is_script ? hash_digest(request)
                              : hash_folded(request.args[0], FINGERPRINT_NAME_SIZE);
    for (uint32_t i = is_script ? 2 : 1; i < request.count; i++)
        hash = hash64_seeded(request.args[i].data, request.args[i].size, hash);
    return hash;
}

struct fingerprint fingerprint_of(struct fingerprint_request request)
{
    const char *name = fingerprint_name(request.command);
    request = unwrap(request);
    struct fingerprint fingerprint = {.hash = hash_of(request), .size = size_of(request)};
    memcpy(fingerprint.name, name, strnlen(name, sizeof fingerprint.name - 1));
    return fingerprint;
}

bool fingerprint_matches(const struct fingerprint *fingerprint, struct fingerprint_request request)
{
    request = unwrap(request);
    return size_of(request) == fingerprint->size && hash_of(request) == fingerprint->hash;
}

static bool lies_in(struct slice bytes, const struct buf *buffer)
{
    const uint64_t offset = (uintptr_t)bytes.data - (uintptr_t)buffer->data;
    return offset <= buffer->size && bytes.size <= buffer->size - offset;
}

/* Dispatch records nothing for this, because every command would pay for it. So the parser may be anywhere in a
 * request, and the session's guess may still be the previous command. */
struct fingerprint_request fingerprint_serving(const struct core *core)
{
    const struct fingerprint_request none = {0};
    const struct session *session = core->serving;
    if (session == NULL || session->guess == NULL) return none;

    const struct resp_parser *parser = &session->parser;
    const uint32_t count = parser->arg_count;
    if (parser->base == NULL || parser->too_big) return none;
    for (uint32_t i = 0; i < count; i++) {
        if (!lies_in(parser->args[i], &session->in) &&
            !lies_in(parser->args[i], &parser->inline_copy))
            return none;
    }

    for (uint32_t at = 0; at <= RELAY_WRAP_COUNT && at < count; at += RELAY_WRAP_COUNT) {
        if (slice_equal_fold(parser->args[at], session->guess->name))
            return (struct fingerprint_request){session->guess, parser->args + at, count - at};
    }
    return none;
}

/* The blame can be wrong, for example after memory corruption. So it spares what operators need to end a block, what
 * the cluster needs itself, and passwords, which a hash would expose to guessing. */
static bool may_block(struct fingerprint_request request)
{
    const struct command *command = request.command;
    if (traits_has(command, TRAIT_SHARD_PART)) return true;
    if ((command->flags & CMD_INTERNAL) != 0 || command->kind == COMMAND_ACL_CHANGE) return false;
    /* These have SECRETS_NESTED, but cannot call a command that accepts a password. */
    if (command->kind == COMMAND_SCRIPT || command->kind == COMMAND_KV_TXN ||
        command->kind == COMMAND_KV_ONCE)
        return true;
    if (traits_has(command, TRAIT_MANAGES_SCRIPTS))
        return request.count > 1 && !slice_equal_fold(request.args[1], "kill");
    if (traits_has(command, TRAIT_OPERATOR) || command->secrets != 0) return false;
    return (command->flags & CMD_LOCAL) == 0 || command->open == OPEN_BY_RULE;
}

bool fingerprint_culprit(const struct core *core, struct fingerprint *fingerprint)
{
    struct fingerprint_request request = fingerprint_serving(core);
    const struct eval *part = core->serving_part;
    /* A transaction or a batch may be composed differently when it is retried. A script is not. */
    if (part != NULL && (request.command == NULL || request.command->kind != COMMAND_SCRIPT))
        request = (struct fingerprint_request){part->command, part->args, part->count};
    if (request.command == NULL || !may_block(request)) return false;

    *fingerprint = fingerprint_of(request);
    return true;
}
