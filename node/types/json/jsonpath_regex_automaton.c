/* jsonpath_regex_automaton.c - simulates a Thompson automaton: it follows all states at once, so it reaches each at
 * most once for each character. The operator needs no positions, so the order of the states does not matter. */
#include "node/types/json/jsonpath_regex_inner.h"

#include <utf8proc.h>

#include "storage/base/check.h"

#define ASCII_COUNT 128u
#define REPLACEMENT_CHARACTER 0xFFFD

/* A step visits one state. */
#define STEPS_PER_UNIT 128u
#define STEPS_PER_CHARACTER 2u
#define STEPS_PER_LOOKUP 24u
#define SKIPPED_PER_STEP 4u
#define PORTION_STEPS 2048u

/* A pattern has no more classes than this, so the tests of one character never evict each other. */
#define TESTS_MAX 1024u
STATIC_CHECK(TESTS_MAX >= JSONPATH_REGEX_SIZE_MAX, "each byte of a pattern can be a class");

struct regex_test {
    const struct regex_class *class;
    int32_t character;
    bool is_member;
};

/* The states that remain to be visited at one position of the subject. */
struct frontier {
    uint64_t *visits;
    uint64_t generation;
    uint32_t *stack;
    uint32_t count;
};

struct simulation {
    struct jsonpath_regex_engine *engine;
    const struct regex_automaton *automaton;
    int32_t previous, next; /* The characters around the position. */
    uint32_t *survivors;    /* The states after `next`. */
    uint32_t survivor_count;
    uint64_t steps; /* Not charged yet. */
};

/* ---- classes --------------------------------------------------------------------------------- */

static bool find_run(struct jsonpath_regex_engine *engine, const struct regex_class *class,
                     struct slice text, uint64_t offset)
{
    const int result = pcre2_match(class->code, text.data, text.size, offset, PCRE2_NO_UTF_CHECK,
                                   engine->match, engine->matcher);
    if (result < 0) CHECK(result == PCRE2_ERROR_NOMATCH);
    return result >= 0;
}

bool jsonpath_regex_compile_class(struct jsonpath_regex_engine *engine, struct slice text,
                                  uint32_t options, struct regex_class *class)
{
    int error = 0;
    size_t offset = 0;
    document_charge(engine->context, 16 + text.size / 16);
    uint8_t *run = jsonpath_regex_allocate(engine, text.size + 6);
    memcpy(mempcpy(mempcpy(run, "(?:", 3), text.data, text.size), (uint8_t[]){')', '+', '+'}, 3);
    class->size = (uint32_t)text.size;
    class->code = pcre2_compile(run, text.size + 6, PCRE2_UTF | PCRE2_DOTALL | options, &error,
                                &offset, engine->compiler);
    jsonpath_regex_release(engine, run);
    if (class->code == NULL) return false;

    uint8_t ascii[ASCII_COUNT];
    for (uint32_t i = 0; i < ASCII_COUNT; i++) ascii[i] = (uint8_t)i;
    const size_t *found = pcre2_get_ovector_pointer(engine->match);
    for (uint64_t at = 0; find_run(engine, class, slice_of(ascii, ASCII_COUNT), at);) {
        for (at = found[0]; at < found[1]; at++) regex_ascii_add(&class->ascii, (uint32_t)at);
    }
    return true;
}

static bool look_up(struct simulation *simulation, uint32_t number, int32_t character)
{
    struct jsonpath_regex_engine *engine = simulation->engine;
    const struct regex_class *class = &simulation->automaton->classes[number];
    if (engine->tests == NULL) {
        const uint64_t size = TESTS_MAX * sizeof *engine->tests;
        engine->tests = memset(jsonpath_regex_allocate(engine, size), 0, size);
        simulation->steps += STEPS_PER_UNIT;
    }

    /* The slot does not depend on an address, so every replica counts the same work. */
    struct regex_test *test = &engine->tests[((uint32_t)character * 37 + number) % TESTS_MAX];
    if (test->class == class && test->character == character) return test->is_member;
    uint8_t bytes[4];
    const uint64_t size = (uint64_t)utf8proc_encode_char(character, bytes);
    *test = (struct regex_test){class, character,
                                find_run(engine, class, slice_of(bytes, size), 0)};
    simulation->steps += STEPS_PER_LOOKUP + class->size / 8;
    return test->is_member;
}

static inline bool is_member(struct simulation *simulation, int32_t number, int32_t character)
{
    if (character == REGEX_NO_CHARACTER) return false;
    if (character >= (int32_t)ASCII_COUNT) return look_up(simulation, (uint32_t)number, character);
    return regex_ascii_has(&simulation->automaton->classes[number].ascii, (uint32_t)character);
}

void jsonpath_regex_close_automaton(struct jsonpath_regex_engine *engine,
                                    struct regex_automaton *automaton)
{
    for (uint32_t i = 0; i < automaton->class_count; i++)
        pcre2_code_free(automaton->classes[i].code);
    jsonpath_regex_release(engine, automaton->classes);
    jsonpath_regex_release(engine, automaton->states);
    *automaton = (struct regex_automaton){0};

    /* The next classes may have the same addresses. */
    jsonpath_regex_release(engine, engine->tests);
    engine->tests = NULL;
}

/* ---- states ---------------------------------------------------------------------------------- */

static void reserve_states(struct jsonpath_regex_engine *engine, uint32_t count)
{
    if (count <= engine->state_capacity) return;
    document_charge(engine->context, count / 256);
    engine->visits = jsonpath_regex_grow(engine, engine->visits, sizeof(uint64_t), 0, count);
    memset(engine->visits, 0, count * sizeof(uint64_t));
    for (uint32_t i = 0; i < 2; i++)
        engine->stacks[i] = jsonpath_regex_grow(engine, engine->stacks[i], sizeof(uint32_t), 0,
                                                count);
    engine->state_capacity = count;
}

static inline void reach(struct frontier *frontier, uint32_t state)
{
    if (frontier->visits[state] == frontier->generation) return;
    frontier->visits[state] = frontier->generation;
    frontier->stack[frontier->count++] = state;
}

/* Starts a position with the initial state, and the @count distinct states in @stack. */
static inline struct frontier begin_position(struct jsonpath_regex_engine *engine, uint32_t *stack,
                                             uint32_t count)
{
    struct frontier frontier = {engine->visits, ++engine->generation, stack, count};
    for (uint32_t i = 0; i < count; i++) frontier.visits[stack[i]] = frontier.generation;
    reach(&frontier, 0);
    return frontier;
}

/* Visits the states that precede the first character of a later match, assuming that all other assertions hold. */
void jsonpath_regex_analyze(struct jsonpath_regex_engine *engine, struct regex_automaton *automaton)
{
    reserve_states(engine, automaton->state_count);
    document_charge(engine->context, automaton->state_count / STEPS_PER_UNIT);
    automaton->is_anchored = true;
    for (struct frontier frontier = begin_position(engine, engine->stacks[0], 0);
         frontier.count > 0;) {
        const uint32_t at = frontier.stack[--frontier.count];
        const struct regex_state state = automaton->states[at];
        struct regex_ascii_set first = {{0}};
        switch (state.opcode) {
        case REGEX_CHARACTER:
            if (state.argument < (int32_t)ASCII_COUNT)
                regex_ascii_add(&first, (uint32_t)state.argument);
            break;
        case REGEX_CLASS: first = automaton->classes[state.argument].ascii; break;
        case REGEX_ANY:
        case REGEX_MATCH: first = (struct regex_ascii_set){{UINT64_MAX, UINT64_MAX}}; break;
        case REGEX_TEXT_START: continue;
        default:
            if (state.opcode == REGEX_SPLIT || state.opcode == REGEX_JUMP)
                reach(&frontier, at + (uint32_t)state.argument);
            if (state.opcode != REGEX_JUMP) reach(&frontier, at + 1);
            continue;
        }
        automaton->is_anchored = false;
        automaton->first.bits[0] |= first.bits[0];
        automaton->first.bits[1] |= first.bits[1];
    }
}

static bool assertion_holds(struct simulation *simulation, struct regex_state state)
{
    const int32_t previous = simulation->previous;
    const int32_t next = simulation->next;
    switch (state.opcode) {
    case REGEX_TEXT_START: return previous == REGEX_NO_CHARACTER;
    case REGEX_TEXT_END: return next == REGEX_NO_CHARACTER;
    case REGEX_LINE_START: return previous == REGEX_NO_CHARACTER || previous == '\n';
    case REGEX_LINE_END: return next == REGEX_NO_CHARACTER || next == '\n';
    default: break;
    }
    const bool ends_word = is_member(simulation, state.argument, previous);
    const bool starts_word = is_member(simulation, state.argument, next);
    return (ends_word != starts_word) == (state.opcode == REGEX_BOUNDARY);
}

/* Visits all states of one position, and collects the survivors. True if one of them is the match. */
static inline bool advance(struct simulation *simulation, struct frontier frontier)
{
    const struct regex_state *states = simulation->automaton->states;
    const int32_t next = simulation->next;
    uint32_t *survivors = simulation->survivors;
    uint32_t survivor_count = 0;
    uint64_t steps = STEPS_PER_CHARACTER;
    for (; frontier.count > 0; steps++) {
        const uint32_t at = frontier.stack[--frontier.count];
        const struct regex_state state = states[at];
        bool consumes = false;
        switch (state.opcode) {
        case REGEX_CHARACTER: consumes = next == state.argument; break;
        case REGEX_CLASS: consumes = is_member(simulation, state.argument, next); break;
        case REGEX_ANY: consumes = next != state.argument; break;
        case REGEX_SPLIT:
            reach(&frontier, at + (uint32_t)state.argument);
            reach(&frontier, at + 1);
            break;
        case REGEX_JUMP: reach(&frontier, at + (uint32_t)state.argument); break;
        case REGEX_MATCH: simulation->steps += steps; return true;
        default:
            if (assertion_holds(simulation, state)) reach(&frontier, at + 1);
            break;
        }
        if (consumes) survivors[survivor_count++] = at + 1;
    }
    simulation->survivor_count = survivor_count;
    simulation->steps += steps;
    return false;
}

/* Consumes a portion of the ASCII characters at which no match can start. */
static void skip_ahead(struct simulation *simulation, struct slice *rest)
{
    const uint64_t size_max = (uint64_t)PORTION_STEPS * SKIPPED_PER_STEP;
    const uint64_t end = rest->size < size_max ? rest->size : size_max;
    uint64_t size = 0;
    while (size < end && rest->data[size] < ASCII_COUNT &&
           !regex_ascii_has(&simulation->automaton->first, rest->data[size]))
        size++;
    if (size == 0) return;
    simulation->previous = rest->data[size - 1];
    simulation->steps += size / SKIPPED_PER_STEP;
    *rest = slice_of(rest->data + size, rest->size - size);
}

static int32_t take_character(struct slice *rest)
{
    if (rest->size == 0) return REGEX_NO_CHARACTER;
    int32_t character = rest->data[0];
    utf8proc_ssize_t size = 1;
    if (character >= (int32_t)ASCII_COUNT)
        size = utf8proc_iterate(rest->data, (utf8proc_ssize_t)rest->size, &character);
    if (size < 1) {
        character = REPLACEMENT_CHARACTER;
        size = 1;
    }
    *rest = slice_of(rest->data + size, rest->size - (uint64_t)size);
    return character;
}

bool jsonpath_regex_simulate(struct jsonpath_regex_engine *engine,
                             const struct regex_automaton *automaton, struct slice subject)
{
    struct simulation simulation = {
        .engine = engine, .automaton = automaton, .previous = REGEX_NO_CHARACTER};
    bool matches = false;
    reserve_states(engine, automaton->state_count);
    for (uint32_t side = 0; !*engine->exceeds_limit; side ^= 1) {
        simulation.next = take_character(&subject);
        simulation.survivors = engine->stacks[side ^ 1];
        matches = advance(&simulation,
                          begin_position(engine, engine->stacks[side], simulation.survivor_count));
        if (matches || simulation.next == REGEX_NO_CHARACTER) break;

        simulation.previous = simulation.next;
        if (simulation.survivor_count == 0) {
            if (automaton->is_anchored) break;
            skip_ahead(&simulation, &subject);
        }
        if (simulation.steps >= PORTION_STEPS) {
            document_charge(engine->context, simulation.steps / STEPS_PER_UNIT);
            simulation.steps %= STEPS_PER_UNIT;
        }
    }
    document_charge(engine->context, 1 + simulation.steps / STEPS_PER_UNIT);
    return matches;
}
