#include "tests/sim/mixed/mixed_form.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "node/commands/command.h"
#include "storage/base/check.h"
#include "tests/sim/mixed/mixed_access.h"
#include "tests/sim/mixed/mixed_inner.h"
#include "tests/sim/mixed/mixed_reference.h"
#include "tests/sim/mixed/mixed_reread.h"
#include "tests/sim/mixed/mixed_trim.h"

#define ESSENTIAL_WEIGHT 5u
#define LONG_TTL_COUNT 200003u /* A prime, so that any step visits each number once. */
#define LONG_TTL_STEP 77377u
#define CACHED_VALUE_SIZE 2100u
#define TEXT_SIZE 160u
/* Lock libraries send exactly this text. */
#define UNLOCK_SCRIPT                                                                              \
    "if redis.call(\"get\",KEYS[1]) == ARGV[1] then return redis.call(\"del\",KEYS[1]) else "      \
    "return 0 end"
/* The hash is too large to be embedded. It has no order before an upgrade is finalized. */
#define ORDER_SCRIPT                                                                               \
    "local key = KEYS[1] redis.call('del',key) "                                                   \
    "for i = 1, ARGV[1] do redis.call('hset',key,'m'..i,ARGV[2]) end "                             \
    "if redis.call('object','encoding',key) ~= 'listpack' then return 1 end "                      \
    "for i, name in ipairs(redis.call('hkeys',key)) do "                                           \
    "if name ~= 'm'..i then return 0 end end return 1"
#define IDEMPOTENT_SCRIPT                                                                          \
    "local id = redis.pcall('xadd',KEYS[1],'99999999999999-*','f',0) "                             \
    "if id.err then return id end return redis.pcall('xadd',KEYS[1],unpack(ARGV))"

static const struct form {
    enum mixed_family family;
    uint32_t weight;
    enum mixed_check check;
    const char *text;
} forms[] = {
#define FORM(family, weight, check, text) {FAMILY_##family, weight, CHECK_##check, text},
#include "tests/sim/mixed/mixed_forms.def"
#undef FORM
};
#define FORM_COUNT (sizeof forms / sizeof forms[0])
STATIC_CHECK(FORM_COUNT <= MIXED_FORMS_MAX, "each form has a weight");

/* For each name, its letter in a form and its family. */
static const char name_letters[MIXED_NAMES + 1] = "SSSNPPOLLHHEEZZYGGXXJ";
static const uint8_t name_families[MIXED_NAMES] = {
    FAMILY_STRING, FAMILY_STRING, FAMILY_STRING, FAMILY_STRING, FAMILY_BITS, FAMILY_BITS,
    FAMILY_LOCK,   FAMILY_LIST,   FAMILY_LIST,   FAMILY_HASH,   FAMILY_HASH, FAMILY_SET,
    FAMILY_SET,    FAMILY_ZSET,   FAMILY_ZSET,   FAMILY_LEX,    FAMILY_GEO,  FAMILY_GEO,
    FAMILY_STREAM, FAMILY_STREAM, FAMILY_JSON};

static const struct command *command_of(const struct form *form)
{
    return command_find(slice_of(form->text, strcspn(form->text, " ")));
}

bool mixed_has_all_commands(void)
{
    bool has_all = true;
    CHECK(command_count() <= SIM_COMMANDS_MAX);
    for (uint32_t i = 0; i < command_count(); i++) {
        const struct command *command = command_at(i);
        bool has_form = mixed_search_has_variant(command);
        for (const struct form *form = forms; form < forms + FORM_COUNT; form++)
            has_form |= command_of(form) == command;
        if (!has_form) printf("%s needs a row in tests/sim/mixed/mixed_forms.def\n", command->name);

        const bool has_permissions = mixed_access_covers(command);
        if (!has_permissions)
            printf("%s needs a row in tests/sim/mixed/mixed_access.c\n", command->name);
        has_all &= has_form && has_permissions;
    }
    return has_all;
}

/* ---- arguments ------------------------------------------------------------------------------- */

struct expansion {
    struct mixed *mixed;
    struct mixed_part *part;
    uint32_t key;
    uint32_t names;     /* A bit for each that the command uses, */
    uint32_t databases; /* and for each database. */
};

static void add(struct mixed_part *part, struct slice arg)
{
    buf_sized(&part->args, arg);
    part->arg_count++;
}

static void add_number(struct mixed_part *part, const char *prefix, int64_t number)
{
    char text[32];
    (void)snprintf(text, sizeof text, "%s%" PRId64, prefix, number);
    add(part, slice_text(text));
}

static void add_name(struct expansion *to, uint32_t name)
{
    to->names |= 1u << name;
    add(to->part, slice_text(to->mixed->generator.names[name]));
}

/* The lexical commands are defined only for equal scores, so nothing else is ever stored in the key $Y. */
static void add_key(struct expansion *to, char letter)
{
    struct mixed *mixed = to->mixed;
    if (letter != 'K' && letter != 'Y' && mixed_below(mixed, 25) == 0) letter = 'D';
    for (;;) {
        const uint32_t name = mixed_below(mixed, MIXED_NAMES);
        const bool is_used = (mixed->generator.used_names >> name & 1) != 0;
        const bool is_json = (mixed->generator.json_names >> name & 1) != 0;
        const bool is_filter = (mixed->generator.filter_names >> name & 1) != 0;
        if (letter == name_letters[name] || (letter == 'J' && is_json) ||
            (letter == 'C' && is_filter) ||
            (is_used && (letter == 'K' || (letter == 'D' && name_letters[name] != 'Y')))) {
            add_name(to, name);
            return;
        }
    }
}

static void pad(struct buf *out, uint32_t size, uint64_t seed)
{
    struct prng prng = prng_seed(seed);
    for (uint32_t i = 0; i < size; i++)
        buf_u8(out, (uint8_t)(seed % 2 == 0 ? 'x' : 'a' + prng_below(&prng, 26)));
}

void mixed_form_member(const struct mixed *mixed, uint32_t member, struct buf *out)
{
    buf_printf(out, "m%u", member);
    if (member % 4 == 3) pad(out, mixed->features.padding, member / 4);
}

static void add_member(struct expansion *to, const char *prefix)
{
    struct buf text = {0};
    buf_text(&text, prefix);
    mixed_form_member(to->mixed, mixed_below(to->mixed, to->mixed->features.member_count), &text);
    add(to->part, buf_slice(&text));
    buf_close(&text);
}

/* Some values are stored in the index, some on disk, and some compressed. */
static void add_value(struct expansion *to, char letter)
{
    static const uint32_t sizes[] = {0, 0, 0, 0, 0, 0, 0, 40, 0, 0, 150, 150, 0, 0, 0, 700};
    struct buf text = {0};
    const bool is_unique = letter != 'u';
    const uint32_t number = is_unique ? ++to->mixed->generator.value_count
                                      : mixed_below(to->mixed, 12);
    buf_printf(&text, "%s%u", is_unique ? "v" : "", number);
    if (letter == 'W') pad(&text, CACHED_VALUE_SIZE, 0);
    pad(&text, sizes[number % (sizeof sizes / sizeof sizes[0])], number + number / 16);
    add(to->part, buf_slice(&text));
    buf_close(&text);
}

/* The members suit a search index. The padding varies how the document is stored. */
static void add_document(struct expansion *to)
{
    static const char *const words[] = {"red", "green", "fox", "forest"};
    struct mixed *mixed = to->mixed;
    struct buf text = {0};
    const uint32_t id = ++mixed->generator.value_count;
    const uint32_t bits = mixed_below(mixed, 1u << 12);
    buf_printf(&text, "{\"id\": %u, \"tag\": \"%c\", \"n\": %u, \"text\": \"%s %s\", ", id,
               (char)('a' + bits % 3), mixed_below(mixed, 10), words[bits / 4 % 4],
               words[bits / 16 % 4]);
    buf_printf(&text, "\"at\": \"%u,0\", ", bits % 5);
    buf_printf(&text, "\"v\": [%u, %u.5], \"on\": true, \"list\": [1, 2, 3], \"pad\": \"",
               bits / 64 % 8, bits / 512);
    pad(&text, id % 8 == 0 ? 700 : 0, id / 8);
    buf_text(&text, "\"}");
    add(to->part, buf_slice(&text));
    buf_close(&text);
}

static void add_several(struct expansion *to, char letter)
{
    struct mixed *mixed = to->mixed;
    const uint32_t count = 1 + mixed_below(mixed, mixed_below(mixed, 6) == 0
                                                      ? mixed->features.member_count * 3 / 4
                                                      : 3);
    if (letter == 'F' || letter == 'Q') {
        add(to->part, slice_text("FIELDS"));
        add_number(to->part, "", count);
    }
    for (uint32_t i = 0; i < count; i++) {
        if (letter == 's' || letter == 'y')
            add_number(to->part, "", letter == 's' ? mixed_below(mixed, 10) : 0);
        if (letter != 'V') add_member(to, "");
        if (letter == 'V' || letter == 'Q' || letter == 'p') add_value(to, count < 3 ? 'v' : 'u');
    }
}

uint32_t mixed_form_timer_count(const struct mixed *mixed)
{
    return (uint32_t)(mixed->generator.timers.size / sizeof(struct mixed_timer));
}

struct mixed_timer *mixed_form_timer(const struct mixed *mixed, uint32_t timer)
{
    CHECK(timer < mixed_form_timer_count(mixed));
    return (struct mixed_timer *)mixed->generator.timers.data + timer;
}

/* The log shows only the deadline of a timer, so deadlines are unique. */
static uint64_t unused_deadline(const struct mixed *mixed, uint64_t deadline_ms)
{
    for (uint32_t i = mixed_form_timer_count(mixed); i-- > 0;) {
        const struct mixed_timer *timer = mixed_form_timer(mixed, i);
        if (timer->unit != 'a') continue;
        if (timer->ms + 2 * mixed->features.ttl_max_ms < mixed_now_ms(mixed)) break;
        if (timer->ms != deadline_ms) continue;
        deadline_ms++;
        i = mixed_form_timer_count(mixed);
    }
    return deadline_ms;
}

static void add_ttl(struct expansion *to, char unit)
{
    struct mixed *mixed = to->mixed;
    struct mixed_generator *generator = &mixed->generator;
    const uint64_t wall_ms = unit == 'a' || unit == 'A' ? sim_right_ms(mixed->sim) : 0;
    const uint64_t scale = unit == 'T' || unit == 'A' ? 1000 : 1;
    if (unit == 'q' || unit == 'A' || (unit != 'o' && mixed_below(mixed, 6) == 0)) {
        const uint64_t steps = (uint64_t)++generator->long_count * LONG_TTL_STEP % LONG_TTL_COUNT;
        add_number(to->part, "", (int64_t)((wall_ms + steps * MIXED_LONG_TTL_S * 1000) / scale));
        return;
    }
    struct mixed_timer timer = {.op = mixed_op_count(mixed), .unit = unit, .ms = scale};
    if (scale == 1)
        timer.ms += mixed->features.ttl_offset_ms + mixed_below(mixed, mixed->features.ttl_max_ms);
    if (unit == 'a') timer.ms = unused_deadline(mixed, timer.ms + mixed_now_ms(mixed));
    to->part->timer_arg = to->part->arg_count;
    to->part->timer = mixed_form_timer_count(mixed);
    CHECK(MIXED_TIMER_FIRST_S + to->part->timer < MIXED_LONG_TTL_S / 2);
    buf_append(&generator->timers, &timer, sizeof timer);
    add_number(
        to->part, "",
        (int64_t)(unit == 'a' ? wall_ms - mixed_now_ms(mixed) + timer.ms : timer.ms / scale));
}

static void add_other(struct expansion *to, char letter)
{
    struct mixed *mixed = to->mixed;
    struct mixed_part *part = to->part;
    const uint32_t member_count = mixed->features.member_count;
    const uint32_t database = mixed_below(mixed, mixed->features.database_count + 1) %
                              MIXED_DATABASES;
    switch (letter) {
    case 'k': add_name(to, to->key % MIXED_NAMES); break;
    case 'm': add_member(to, ""); break;
    case 'l': add_member(to, mixed_below(mixed, 2) == 0 ? "[" : "("); break;
    case 'v':
    case 'u':
    case 'W': add_value(to, letter); break;
    case 'j': add_document(to); break;
    case 'z':
    case 'h': add(part, slice_text(mixed_search_query(mixed, letter == 'h'))); break;
    case 'n': add_number(part, "", 1 + mixed_below(mixed, 4)); break;
    case 'i': add_number(part, "", (int64_t)mixed_below(mixed, 11) - 5); break;
    case 'f':
        add_number(part, mixed_below(mixed, 4) == 0 ? "(" : "", mixed_below(mixed, 10));
        break;
    case 'x': add_number(part, "", 1 + mixed_below(mixed, member_count)); break;
    case 'e': add_number(part, "1-", mixed_below(mixed, 2 + mixed_below(mixed, 40))); break;
    case 'b': add_number(part, mixed_below(mixed, 8) == 0 ? "0." : "0.0", 1 + database); break;
    case 'B': add_number(part, "", 1 + mixed_below(mixed, 40)); break;
    case 'R': add(part, slice_text(ORDER_SCRIPT)); break;
    case 'U': add(part, slice_text(UNLOCK_SCRIPT)); break;
    case 'I': add(part, slice_text(IDEMPOTENT_SCRIPT)); break;
    case '_': add(part, slice_text("")); break;
    case 'r':
        add(part, buf_slice(&mixed->generator.payloads[mixed_below(mixed, MIXED_PAYLOADS)]));
        break;
    case 'c':
        add_number(part, "", 10 + mixed_below(mixed, 6));
        add_number(part, "", 40 + mixed_below(mixed, 6));
        break;
    case 'd':
        to->databases |= 1u << database;
        add_number(part, "", database);
        break;
    case 'w':
        to->names |= 7;
        add(part, slice_text(mixed->generator.pattern));
        break;
    default: UNREACHABLE();
    }
}

/* Copies @text to @out, with one alternative of each choice. */
static void choose_alternatives(struct mixed *mixed, const char *text, char *out)
{
    while (*text != 0) {
        if (*text != '(') {
            *out++ = *text++;
            continue;
        }
        const char *end = strchr(text, ')');
        const char *chosen = ++text;
        for (uint32_t count = 1; text < end; text++) {
            if (*text == '|' && mixed_below(mixed, ++count) == 0) chosen = text + 1;
        }
        while (*chosen != '|' && *chosen != ')') *out++ = *chosen++;
        text = end + 1;
    }
    *out = 0;
}

void mixed_form_expand(struct mixed *mixed, struct mixed_part *part, const char *text, uint32_t key)
{
    char words[TEXT_SIZE];
    struct expansion to = {
        .mixed = mixed, .part = part, .key = key, .databases = 1u << part->database};
    CHECK(strlen(text) < sizeof words);
    choose_alternatives(mixed, text, words);
    mixed_search_vary(mixed, part, words, sizeof words);
    part->command = command_find(slice_of(words, strcspn(words, " ")));
    CHECK(part->command != NULL);
    for (const char *word = words; *word != 0; word += strspn(word, " ")) {
        const size_t size = strcspn(word, " ");
        if (word[0] != '$' || size == 1 || word[1] == '.') { /* The latter two are JSON paths. */
            add(part, slice_of(word, size));
        } else if (word[1] == '$') { /* It escapes a dollar sign. */
            add(part, slice_of(word + 1, size - 1));
        } else if (strchr(name_letters, word[1]) != NULL || strchr("CDK", word[1]) != NULL) {
            add_key(&to, word[1]);
        } else if (strchr("MVFQpsy", word[1]) != NULL) {
            add_several(&to, word[1]);
        } else if (strchr("tTaAoq", word[1]) != NULL) {
            add_ttl(&to, word[1]);
        } else {
            add_other(&to, word[1]);
        }
        part->may_block |= word[0] == '$' && (word[1] == 'b' || word[1] == 'B');
        word += size;
    }
    if ((part->command->flags & CMD_SCANS) != 0) to.names = (1u << MIXED_NAMES) - 1;
    for (uint32_t database = 0; database < MIXED_DATABASES; database++) {
        if ((to.databases >> database & 1) != 0)
            part->keys |= (uint64_t)to.names << database * MIXED_NAMES;
    }
    if (part->check == CHECK_FLUSH) part->keys = MIXED_ALL_KEYS;
}

void mixed_form_choose(struct mixed *mixed, struct mixed_part *part,
                       bool (*fits)(const struct command *command, enum mixed_check check,
                                    const void *context),
                       const void *context)
{
    const struct mixed_generator *generator = &mixed->generator;
    enum mixed_check check = CHECK_EXACT;
    const char *text = mixed_reread_form(mixed);
    if (text == NULL) text = mixed_trim_form(mixed, &check);
    if (text != NULL && fits(command_find(slice_of(text, strcspn(text, " "))), check, context)) {
        part->check = check;
        mixed_form_expand(mixed, part, text, 0);
        return;
    }

    for (;;) {
        uint32_t at = 0;
        for (uint32_t left = mixed_below(mixed, generator->weight_sum);
             left >= generator->weights[at]; at++)
            left -= generator->weights[at];
        if (!fits(command_of(&forms[at]), forms[at].check, context)) continue;
        part->check = forms[at].check;
        mixed_form_expand(mixed, part, forms[at].text, 0);
        return;
    }
}

void mixed_form_add_internal(struct mixed *mixed, struct mixed_part *part)
{
    static const struct command unknown = {.name = "an internal command", .group = ""};
    static const char *const words[] = {"docs", "hashes", "0"};
    const struct command *internal = command_at(0) + command_count() +
                                     mixed_below(mixed, command_count_all() - command_count());
    const int arg_count = abs(internal->arity);

    if (part->command == NULL) part->command = &unknown;
    if (mixed_form_is(part, "kv.txn")) add_number(part, "", arg_count);
    add(part, slice_text(internal->name));
    for (int i = 1; i < arg_count; i++)
        add(part, slice_text(words[mixed_below(mixed, sizeof words / sizeof words[0])]));
    part->rejection = MIXED_UNKNOWN_COMMAND;
}

bool mixed_form_is(const struct mixed_part *part, const char *names)
{
    const char *name = part->command->name;
    const size_t size = strlen(name);
    for (const char *at = strstr(names, name); at != NULL; at = strstr(at + 1, name)) {
        if ((at == names || at[-1] == ' ') && (at[size] == ' ' || at[size] == 0)) return true;
    }
    return false;
}

uint32_t mixed_form_args(const struct mixed_part *part, struct slice *args)
{
    struct reader reader = reader_of(buf_slice(&part->args));
    CHECK(part->arg_count <= MIXED_ARGS_MAX);
    for (uint32_t i = 0; i < part->arg_count; i++) args[i] = reader_sized(&reader);
    return part->arg_count;
}

uint32_t mixed_form_key(const struct mixed *mixed, uint32_t database, struct slice name)
{
    for (uint32_t i = 0; i < MIXED_NAMES && database < MIXED_DATABASES; i++) {
        if (slice_equal(name, slice_text(mixed->generator.names[i])))
            return database * MIXED_NAMES + i;
    }
    return MIXED_KEYS;
}

/* ---- the choices of a seed ------------------------------------------------------------------- */

static void choose_names(struct mixed *mixed)
{
    struct mixed_generator *generator = &mixed->generator;
    const uint32_t salt = mixed_below(mixed, 1000); /* It varies the slots. */
    (void)snprintf(generator->pattern, sizeof generator->pattern, "S%u:*", salt);
    for (uint32_t i = 0; i < MIXED_NAMES; i++) {
        const bool has_tag = name_letters[i] != 'S' && mixed_below(mixed, 5) == 0;
        (void)snprintf(generator->names[i], sizeof generator->names[i],
                       has_tag ? "%c{%u}:m%u" : "%c%u:m%u", name_letters[i], salt, i);
        if ((mixed->features.families >> name_families[i] & 1) != 0)
            generator->used_names |= 1u << i;
    }
    /* A set of keys has room for only one name of its own, so JSON borrows those of omitted families. */
    for (uint32_t i = 0; i < MIXED_NAMES && (mixed->features.families >> FAMILY_JSON & 1) != 0;
         i++) {
        const bool is_spare = (generator->used_names >> i & 1) == 0 &&
                              strchr("PGX", name_letters[i]) != NULL;
        if (is_spare || name_letters[i] == 'J') generator->json_names |= 1u << i;
    }
    generator->used_names |= generator->json_names;

    /* Filters do the same. They may have to share one name. */
    if ((mixed->features.families >> FAMILY_BLOOM & 1) == 0) return;
    for (uint32_t i = 0; i < MIXED_NAMES; i++) {
        if ((generator->used_names >> i & 1) == 0 && strchr("EZ", name_letters[i]) != NULL)
            generator->filter_names |= 1u << i;
    }
    generator->filter_names |= 1u << (strchr(name_letters, 'G') - name_letters);
    generator->used_names |= generator->filter_names;
}

static void choose_weights(struct mixed *mixed)
{
    struct mixed_generator *generator = &mixed->generator;
    const uint32_t key_factor = 4u << mixed_below(mixed, 3);
    for (uint32_t i = 0; i < FORM_COUNT; i++) {
        const struct form *form = &forms[i];
        const bool is_omitted = (mixed->features.families >> form->family & 1) == 0 ||
                                (form->weight < ESSENTIAL_WEIGHT && mixed_below(mixed, 4) == 0) ||
                                (form->check == CHECK_DISRUPTS && !mixed->features.has_faults);
        const uint32_t factor = form->family >= FAMILY_FLUSH ? 1
                                : form->family >= FAMILY_KEY ? key_factor
                                                             : 8;
        generator->weights[i] = is_omitted ? 0 : form->weight * factor;
        generator->weight_sum += generator->weights[i];
    }
}

static void make_payloads(struct mixed *mixed)
{
    static const char *const commands[MIXED_PAYLOADS] = {
        "SET $k $u",  "RPUSH $k $V",      "HSET $k $p",
        "ZADD $k $s", "JSON.SET $k $ $j", "BF.INSERT $k CAPACITY $n ITEMS $M"};
    struct slice args[MIXED_ARGS_MAX];
    for (uint32_t i = 0; i < MIXED_PAYLOADS; i++) {
        struct mixed_part part = {0};
        mixed_form_expand(mixed, &part, commands[i], 0);
        (void)mixed_reference_call(mixed->reference, &(struct mixed_caller){0}, args,
                                   mixed_form_args(&part, args));
        const struct slice payload =
            mixed_reference_ask(mixed->reference, 0, "DUMP", args[1], NULL)->text;
        buf_append(&mixed->generator.payloads[i], payload.data, payload.size);
        mixed_reference_rollback(mixed->reference);
        buf_close(&part.args);
    }
}

void mixed_form_start(struct mixed *mixed)
{
    choose_names(mixed);
    choose_weights(mixed);
    make_payloads(mixed);
}

void mixed_form_close(struct mixed_generator *generator)
{
    for (uint32_t i = 0; i < MIXED_PAYLOADS; i++) buf_close(&generator->payloads[i]);
    buf_close(&generator->timers);
}
