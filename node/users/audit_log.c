#include "node/users/audit_log.h"

#include <inttypes.h>

#include "node/core_inner.h"

#define TEXT_SIZE_MAX 1100u /* of one string: any rule fits */

/* Bytes of the character of UTF-8 beyond ASCII that @text begins with; 0: it is none. */
static uint32_t decode(struct slice text, uint32_t *point)
{
    static const uint32_t least[] = {0, 0, 0x80, 0x800, 0x10000};
    const uint8_t first = text.data[0];
    const uint32_t size = first >= 0xf0 ? 4 : first >= 0xe0 ? 3 : 2;
    if (first < 0xc2 || first > 0xf4 || text.size < size) return 0;
    *point = first & (0x7fu >> size);
    for (uint32_t i = 1; i < size; i++) {
        if ((text.data[i] & 0xc0) != 0x80) return 0;
        *point = *point << 6 | (text.data[i] & 0x3fu);
    }
    const bool is_surrogate = *point >= 0xd800 && *point <= 0xdfff;
    return *point < least[size] || *point > 0x10ffff || is_surrogate ? 0 : size;
}

/* Printable ASCII alone, so that no text can end the line or steer a terminal. What is no UTF-8 reads \xNN. */
static void put_text(struct buf *out, struct slice text)
{
    buf_u8(out, '"');
    for (uint64_t at = 0; at < text.size && at < TEXT_SIZE_MAX;) {
        const uint8_t byte = text.data[at];
        uint32_t point = byte;
        const uint32_t size = byte < 0x80
                                  ? 1
                                  : decode(slice_of(text.data + at, text.size - at), &point);
        at += size > 0 ? size : 1;
        if (size == 0) {
            buf_printf(out, "\\\\x%02x", byte);
        } else if (point > 0xffff) {
            buf_printf(out, "\\u%04x\\u%04x", 0xd7c0 + (point >> 10), 0xdc00 + (point & 0x3ff));
        } else if (point < 0x20 || point > 0x7e) {
            buf_printf(out, "\\u%04x", point);
        } else {
            if (byte == '"' || byte == '\\') buf_u8(out, '\\');
            buf_u8(out, byte);
        }
    }
    buf_text(out, text.size > TEXT_SIZE_MAX ? "...\"" : "\"");
}

static void put_field(struct buf *out, const char *name, struct slice value)
{
    buf_printf(out, "%s\"%s\":", out->size > 0 ? "," : "", name);
    put_text(out, value);
}

static void begin(struct core *core, const struct session *session, const char *event,
                  struct slice user, struct buf *out)
{
    put_field(out, "event", slice_text(event));
    put_field(out, "node", slice_text(core->config->name));
    if (session == NULL) return;
    put_field(out, "user", user);
    put_field(out, "address", slice_text(session->address));
    if (session_is_proxy(session))
        put_field(out, "through", slice_text(peers_name(&core->peers, session->origin_node)));
}

static void end(struct core *core, struct slice outcome, struct buf *out)
{
    put_field(out, "outcome", outcome);
    buf_u8(out, 0);
    core->net->audit_log(core->net->context, (const char *)out->data);
    buf_close(out);
}

void audit_log_login(struct core *core, const struct session *session, struct slice name,
                     const char *method, const char *outcome)
{
    struct buf out = {0};
    if (core->net->audit_log == NULL) return;
    begin(core, session, "login", name, &out);
    put_field(&out, "method", slice_text(method));
    end(core, slice_text(outcome), &out);
}

void audit_log_command(struct core *core, const struct session *session, const char *event,
                       const struct slice *args, uint32_t count, struct slice outcome)
{
    struct buf out = {0};
    if (core->net->audit_log == NULL) return;
    begin(core, session, event, slice_text(session != NULL ? login_name(session) : ""), &out);
    buf_text(&out, ",\"command\":[");
    for (uint32_t i = 0; i < count; i++) {
        if (i > 0) buf_u8(&out, ',');
        put_text(&out, args[i]);
    }
    buf_u8(&out, ']');
    end(core, outcome, &out);
}

void audit_log_flush(struct core *core, const struct audit_log_flush *flush)
{
    struct buf out = {0};
    struct slice word;
    if (core->net->audit_log == NULL) return;
    begin(core, NULL, "flush", slice_text(""), &out);
    put_field(&out, "user", slice_text(flush->user));
    put_field(&out, "address", slice_text(flush->address));
    if (flush->through != 0)
        put_field(&out, "through", slice_text(peers_name(&core->peers, flush->through)));
    buf_text(&out, ",\"command\":[");
    for (struct slice rest = slice_text(flush->command); rules_next(&rest, &word);) {
        put_text(&out, word);
        buf_u8(&out, rest.size > 0 ? ',' : ']');
    }
    buf_printf(&out, ",\"database\":%u", flush->database);
    if (flush->revision != 0) buf_printf(&out, ",\"revision\":%" PRIu64, flush->revision);
    end(core, slice_text(flush->revision != 0 ? "ok" : "UNCERTAIN"), &out);
}
