/* What an answer, or its absence, says about a command: did it happen, and may it be sent again? The one place where
 * that is decided. */
#include "client/kv_inner.h"

#include <stdio.h>

#define TRY_MIN_MS 100        /* a node is given at least so long before another one is asked */
#define SILENCE_MS 60000      /* and without a deadline so long without a word */
#define MESSAGE_TEXT_MAX 400u /* bytes of a server's words in a message */

static const char *kv_socket_words(enum kv_socket_status status)
{
    switch (status) {
    case KV_SOCKET_TIMEOUT: return "no answer in time";
    case KV_SOCKET_NOMEM: return "no memory for the reply";
    case KV_SOCKET_TOO_BIG: return "the reply is too big";
    case KV_SOCKET_STRANGE: return "the reply is not valid RESP";
    default: return "the connection broke";
    }
}

void kv_strange_text(char *text, struct slice bytes)
{
    size_t size = 0;
    while (size < KV_STRANGE_SIZE - 1 && size < bytes.size && bytes.data[size] >= ' ' &&
           bytes.data[size] < 127) {
        size++;
    }
    memcpy(text, bytes.data, size);
    text[size] = 0;
}

void kv_greeting_failed(char *why, const char *address, enum kv_socket_status status,
                        const char *strange)
{
    if (status == KV_SOCKET_STRANGE) {
        (void)snprintf(why, KV_MESSAGE_SIZE,
                       "%s: the server is not a FlashKV node; it replied \"%s\"", address, strange);
    } else if (status == KV_SOCKET_LOST) {
        (void)snprintf(why, KV_MESSAGE_SIZE,
                       "%s: closed by the peer without an answer: a stopping node, a port that "
                       "wants TLS, or not a port for clients",
                       address);
    } else {
        (void)snprintf(why, KV_MESSAGE_SIZE, "%s: %s", address, kv_socket_words(status));
    }
}

bool kv_begins(struct slice text, const char *code)
{
    const size_t size = strlen(code);
    return text.size >= size && memcmp(text.data, code, size) == 0 &&
           (text.size == size || text.data[size] == ' ');
}

bool kv_unwelcome(struct slice text)
{
    return kv_begins(text, "NOAUTH") || kv_begins(text, "NOPERM") || kv_begins(text, "WRONGPASS") ||
           kv_begins(text, "DENIED");
}

int64_t kv_patience_ms(const struct kv_batch *batch, size_t first, size_t end, int64_t left_ms)
{
    int64_t wait_ms = 0; /* that a node waits on purpose */
    for (size_t i = first; i < end; i++) {
        const struct kv_item *item = &batch->items[i];
        if (!item->read && !item->again && item->stamp == 0) return KV_NEVER;
        if (item->wait_ms > wait_ms) wait_ms = item->wait_ms;
    }
    if (left_ms == KV_NEVER) return kv_after(wait_ms, SILENCE_MS);
    const int64_t half_ms = (left_ms - wait_ms) / 2;
    return kv_after(wait_ms, half_ms > TRY_MIN_MS ? half_ms : TRY_MIN_MS);
}

/* "MOVED 1234 host:port": that node is next. An IPv6 address has no brackets there; ours have. */
static void follow_move(struct kv_attempt *attempt, struct slice text)
{
    char address[KV_ADDRESS_SIZE];
    const uint8_t *end = text.data + text.size;
    const uint8_t *at = memchr(text.data + 6, ' ', text.size - 6);
    if (at == NULL || ++at == end || attempt->nodes == NULL) return;
    const int size = (int)(end - at);
    const uint8_t *colon = memrchr(at, ':', (size_t)size);
    const int host = colon != NULL ? (int)(colon - at) : 0;
    const bool is_bare_v6 = *at != '[' && host > 0 && memchr(at, ':', (size_t)host) != NULL;
    const int written = is_bare_v6 ? snprintf(address, sizeof address, "[%.*s]%.*s", host, at,
                                              size - host, colon)
                                   : snprintf(address, sizeof address, "%.*s", size, at);
    if (written < 0 || (size_t)written >= sizeof address) return;
    kv_nodes_prefer(attempt->nodes, address, (size_t)written);
    attempt->moved = true;
}

/* The number at the end of @text. */
static uint64_t last_number(struct slice text)
{
    uint64_t number = 0;
    uint64_t at = text.size;
    while (at > 0 && text.data[at - 1] >= '0' && text.data[at - 1] <= '9') at--;
    for (; at < text.size; at++) number = number * 10 + (uint64_t)(text.data[at] - '0');
    return number;
}

/* What the cluster remembered under the write's id may be gone: whether an earlier try happened, nobody knows. */
static enum kv_err judge_forgotten(struct kv_attempt *attempt, struct kv_item *item,
                                   struct slice text)
{
    const bool is_stale = kv_begins(text, "STALE");
    item->stale = item->doubt || is_stale;
    if (item->doubt) return KV_ERR_UNKNOWN;
    if (!is_stale) return KV_ERR_FAILED;
    attempt->sequence = last_number(text);
    return KV_ERR_REFUSED;
}

/* The server's error @text: what it says about the command. */
static enum kv_err judge_error(struct kv_attempt *attempt, struct kv_item *item, struct slice text)
{
    if (item->stamp > 0 && (kv_begins(text, "STALE") || kv_begins(text, "ONCE"))) {
        return judge_forgotten(attempt, item, text);
    }
    if (kv_begins(text, "MOVED") && text.size > 6) {
        follow_move(attempt, text);
        attempt->leave = true;
        return KV_ERR_REFUSED;
    }
    if (kv_begins(text, "NOAUTH") && attempt->names_user) { /* A new connection authenticates. */
        attempt->leave = true;
        return KV_ERR_REFUSED;
    }
    if (kv_unwelcome(text) && item->doubt) { /* An earlier try may have had the right. */
        item->stale = true;
        return KV_ERR_UNKNOWN;
    }
    if (kv_begins(text, "TRYAGAIN")) return KV_ERR_REFUSED;
    if (kv_begins(text, "CLUSTERDOWN") || kv_begins(text, "LOADING") ||
        kv_begins(text, "MASTERDOWN") || kv_begins(text, "READONLY")) {
        attempt->leave = true;
        return KV_ERR_REFUSED;
    }
    if (kv_begins(text, "UNCERTAIN")) return item->read ? KV_ERR_TIMEOUT : KV_ERR_UNKNOWN;
    if (kv_begins(text, "COMPACTED")) return KV_ERR_COMPACTED;
    return KV_ERR_FAILED;
}

static enum kv_err judge_silence(const struct kv_attempt *attempt, const struct kv_item *item)
{
    if (item->sent && !item->read) return KV_ERR_UNKNOWN;
    if (attempt->status == KV_SOCKET_NOMEM) return KV_ERR_NOMEM;
    if (attempt->status == KV_SOCKET_TOO_BIG) return KV_ERR_FAILED;
    return KV_ERR_TIMEOUT;
}

void kv_item_give_up(struct kv_item *item, enum kv_err err)
{
    item->err = item->doubt ? KV_ERR_UNKNOWN : err;
}

/* Fills in the item's err; the message is that of the first item that failed for good. */
static void judge(struct kv_attempt *attempt, size_t at, bool speak)
{
    struct kv_item *item = &attempt->batch->items[at];
    struct slice text = {0};
    if (!item->answered) {
        kv_item_give_up(item, judge_silence(attempt, item));
        if (item->err == KV_ERR_UNKNOWN) item->doubt = true;
        if (!speak) return;
        (void)snprintf(attempt->message, KV_MESSAGE_SIZE, "%s: %s%s", attempt->address,
                       kv_socket_words(attempt->status),
                       item->err == KV_ERR_UNKNOWN ? "; the write may have happened" : "");
        return;
    }
    item->err = KV_OK;
    if (!kv_batch_error(attempt->batch, at, &text)) return;
    item->err = judge_error(attempt, item, text);
    if (item->err == KV_ERR_UNKNOWN) item->doubt = true;
    if (item->err == KV_ERR_REFUSED) kv_item_give_up(item, item->err);
    if (speak) {
        (void)snprintf(attempt->message, KV_MESSAGE_SIZE, "%.*s",
                       (int)(text.size < MESSAGE_TEXT_MAX ? text.size : MESSAGE_TEXT_MAX),
                       (const char *)text.data);
    }
}

/* Whether the item may be run again, now that it is judged. */
static bool may_repeat(const struct kv_attempt *attempt, const struct kv_item *item)
{
    if (item->err == KV_ERR_REFUSED || item->err == KV_ERR_TIMEOUT) return true;
    if (item->err != KV_ERR_UNKNOWN || item->stale) return false;
    if (item->stamp == 0 && !item->again) return false;
    /* What did not fit will not fit the next time. */
    return item->answered ||
           (attempt->status != KV_SOCKET_NOMEM && attempt->status != KV_SOCKET_TOO_BIG);
}

/* Only a tail is repeated, so that commands take effect in their order. And nothing is repeated behind a write whose
 * outcome is unknown: that write might still happen, after the repeated one. */
size_t kv_attempt_settle(struct kv_attempt *attempt)
{
    attempt->sequence = 0;
    bool quiet = true;
    bool unknown = false;
    size_t again = attempt->first;
    for (size_t i = attempt->first; i < attempt->end; i++) {
        const struct kv_item *item = &attempt->batch->items[i];
        judge(attempt, i, quiet);
        if (item->err != KV_OK) quiet = false;
        if (may_repeat(attempt, item)) continue;
        if (item->err == KV_ERR_UNKNOWN) unknown = true;
        again = i + 1;
    }
    if (unknown) return attempt->end;
    if (again < attempt->end) {
        kv_log(attempt->log, "retrying after: %s", attempt->message);
    }
    return again;
}

enum kv_err kv_batch_first_failure(const struct kv_batch *batch)
{
    for (size_t i = 0; i < batch->count; i++) {
        if (batch->items[i].err != KV_OK) return batch->items[i].err;
    }
    return KV_OK;
}
