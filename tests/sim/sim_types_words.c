/* sim_types_words.c - between the numbers of a model and the bytes of the protocol. See sim_types.h. */
#include "tests/sim/sim_client.h"
#include "tests/sim/sim_types.h"

#define WORD_BASE 100000 /* All words have six digits, so their order is that of their numbers. */
#define WORD_DIGITS 6u
/* A clock that jumps during an outage can add hours of downtime, which count against TTLs. */
#define NEVER_MS (20 * 24 * 3600 * 1000)

/* The filling of every other word can be packed. */
static void put_word(struct buf *out, int32_t number, uint32_t width)
{
    struct prng prng = prng_seed((uint64_t)number);
    buf_printf(out, "w%d", WORD_BASE + number);
    uint8_t *filling = buf_extend(out, width);
    for (uint32_t i = 0; i < width; i++) {
        filling[i] = (uint8_t)(number % 2 == 0 ? '.' : 'a' + prng_below(&prng, 26));
    }
}

static void put_elements(struct buf *line, char letter, const struct model_command *command,
                         uint32_t width)
{
    for (int32_t i = 0; i < command->count; i++) {
        if (i > 0) buf_u8(line, ' ');
        if (letter == 'S') buf_printf(line, "%d ", model_value(command, i));
        put_word(line, model_name(command, i), width);
        if (letter != 'V') continue;
        buf_u8(line, ' ');
        put_word(line, model_value(command, i), width);
    }
}

static int32_t ttl_of(const struct model_command *command)
{
    if (command->timer == MODEL_TIMER_NEVER) return NEVER_MS;
    return 1 + command->value * command->value % SIM_TYPES_TTL_MAX_MS;
}

static void put_argument(const struct sim_types *types, uint32_t family,
                         const struct model_command *command, char letter, struct buf *line)
{
    const uint32_t width = types->families[family].width;
    const uint32_t name = command->key & MODEL_NAME_BIT;
    const uint32_t database = command->key / MODEL_DATABASE_BIT;
    switch (letter) {
    case 'k':
    case 'o':
        buf_printf(line, types->families[family].has_tag ? "f{%u}.%u" : "f%u.%u", family,
                   letter == 'k' ? name : 1 - name);
        break;
    case 'D': buf_printf(line, "%u", types->databases[database]); break;
    case 'd': buf_printf(line, "%u", types->databases[1 - database]); break;
    case 'm': buf_printf(line, "%d", ttl_of(command)); break;
    case 'n': put_word(line, command->name, width); break;
    case 'v': put_word(line, command->value, width); break;
    case 's': buf_printf(line, "%d", command->value); break;
    case 'i': buf_printf(line, "0-%d", command->name + 1); break;
    case 'w': buf_printf(line, "%d", command->value % 2); break;
    case 'f': buf_printf(line, "%d", command->from); break;
    case 't': buf_printf(line, "%d", command->to); break;
    case 'c': buf_printf(line, "%d", command->count); break;
    default: put_elements(line, letter, command, width); break;
    }
}

static void put_command(const struct sim_types *types, uint32_t family,
                        const struct model_command *command, struct buf *line)
{
    for (const char *at = command->verb->form; *at != 0; at++) {
        if (*at == '$') {
            put_argument(types, family, command, *++at, line);
        } else {
            buf_u8(line, (uint8_t)*at);
        }
    }
}

void sim_types_write(const struct sim_types *types, uint32_t family,
                     const struct model_command *command, struct buf *out)
{
    struct buf line = {0};
    put_command(types, family, command, &line);
    buf_u8(&line, 0);
    sim_client_put(out, (const char *)line.data, (struct slice){0});
    buf_close(&line);
}

void sim_types_write_script(const struct sim_types *types, uint32_t family,
                            const struct model_command *commands, uint32_t count, struct buf *out)
{
    static const char script[] =
        "local replies, first = {}, 1 for i = 1, #ARGV do if ARGV[i] == ';' then "
        "replies[#replies + 1] = redis.pcall(unpack(ARGV, first, i - 1)) first = i + 1 end end "
        "return replies";
    struct buf line = {0};
    const bool has_tag = types->families[family].has_tag;
    buf_text(&line, has_tag ? "EVAL ? 1 " : "EVAL ? 0");
    if (has_tag) put_argument(types, family, commands, 'k', &line);
    for (uint32_t i = 0; i < count; i++) {
        buf_u8(&line, ' ');
        put_command(types, family, &commands[i], &line);
        buf_text(&line, " ;");
    }
    buf_u8(&line, 0);
    sim_client_put(out, (const char *)line.data, slice_text(script));
    buf_close(&line);
}

static bool read_word(struct slice text, uint32_t width, int64_t *number)
{
    if (text.size <= WORD_DIGITS || !slice_int64(slice_of(text.data + 1, WORD_DIGITS), number)) {
        return false;
    }
    *number -= WORD_BASE;
    struct buf word = {0};
    put_word(&word, (int32_t)*number, width);
    const bool is_same = slice_equal(buf_slice(&word), text);
    buf_close(&word);
    return is_same;
}

static bool begins(struct slice text, const char *prefix)
{
    return text.size >= strlen(prefix) && memcmp(text.data, prefix, strlen(prefix)) == 0;
}

/* In replies of streams: the arrays within, keys, and the one field. */
static bool is_frame(const struct resp_node *node)
{
    return node->kind == RESP_ARRAY || (node->kind == RESP_BULK && begins(node->text, "f"));
}

static bool read_number(const struct resp_node *node, uint32_t width, int64_t *number)
{
    switch (node->kind) {
    case RESP_INT: *number = node->integer; return true;
    case RESP_NULL: *number = MODEL_NIL; return true;
    case RESP_SIMPLE: *number = MODEL_OK; return slice_equal(node->text, slice_text("OK"));
    case RESP_BULK:
        if (begins(node->text, "0-"))
            return slice_int64(slice_of(node->text.data + 2, node->text.size - 2), number);
        return slice_int64(node->text, number) || read_word(node->text, width, number);
    default:
        *number = MODEL_ERROR;
        return slice_equal(node->text, slice_text("ERR no such key")) ||
               slice_equal(node->text, slice_text("ERR index out of range")) ||
               begins(node->text, "NOGROUP") || begins(node->text, "BUSYGROUP") ||
               begins(node->text, "ERR The XGROUP subcommand requires the key");
    }
}

bool sim_types_digest(const struct sim_family *family, const struct resp_node *reply,
                      struct sim_types_part *part)
{
    struct buf numbers = {0};
    bool is_good = true;
    for (uint32_t i = reply->kind == RESP_ARRAY; i < reply->span && is_good; i++) {
        int64_t number = 0;
        if (family->type == KEY_STREAM && is_frame(&reply[i])) continue;
        is_good = read_number(&reply[i], family->width, &number);
        buf_u32(&numbers, (uint32_t)number);
    }
    part->reply = model_digest(part->command.verb, buf_slice(&numbers));
    buf_close(&numbers);
    return is_good;
}
