/* command.c - the command table, built from commands.def, and its lookup functions. */
#include "node/commands/command.h"

#include <stddef.h>
#include <stdlib.h>

#include "node/commands/manual.h"
#include "node/commands/multi/txn.h"
#include "storage/base/check.h"

#define COMMAND(name, function, ...) void function(struct eval *eval);
#include "node/commands/commands.def"
#undef COMMAND

static struct command table[] = {
#define COMMAND(name_, function_, ...) {.name = (name_), .function = (function_), __VA_ARGS__},
#include "node/commands/commands.def"
};
static uint32_t hidden_count; /* Internal commands, which are sorted to the end of the table. */
#define SLOT_COUNT 1024u
#define HASHED_SIZE_MAX 16u

STATIC_CHECK(sizeof table / sizeof table[0] <= SLOT_COUNT / 2, "probe sequences are short");

/* The other commands by the hash of their name, with linear probing. */
static const struct command *slots[SLOT_COUNT];

uint32_t command_count_all(void)
{
    return (uint32_t)(sizeof table / sizeof table[0]);
}

uint32_t command_count(void)
{
    return command_count_all() - hidden_count;
}

static int compare_names(const void *a, const void *b)
{
    const char *first = ((const struct command *)a)->name;
    const char *second = ((const struct command *)b)->name;
    const int order = (first[0] == '\r') - (second[0] == '\r');
    return order != 0 ? order : strcmp(first, second);
}

/* Case-insensitive. */
static uint32_t slot_of(struct slice name)
{
    uint32_t hash = 0;
    for (uint64_t i = 0; i < name.size && i < HASHED_SIZE_MAX; i++)
        hash = (hash + (name.data[i] | 0x20u)) * 0x9E3779B1u;
    return (hash >> 20) % SLOT_COUNT;
}

/* The rows come from several files, and are listed by name. Nothing changes the table afterwards. */
__attribute__((constructor)) static void index_table(void)
{
    for (uint32_t i = 0; i < command_count_all(); i++)
        hidden_count += traits_is_internal(&table[i]);
    qsort(table, command_count_all(), sizeof table[0], compare_names);
    for (uint32_t i = 0; i < command_count(); i++) {
        CHECK(!traits_is_internal(&table[i]));
        uint32_t slot = slot_of(slice_text(table[i].name));
        while (slots[slot] != NULL) slot = (slot + 1) % SLOT_COUNT;
        slots[slot] = &table[i];
    }
}

const struct command *command_at(uint32_t at)
{
    return at < command_count() ? &table[at] : NULL;
}

static int compare_fold(struct slice name, const char *text)
{
    for (uint64_t i = 0; i < name.size; i++) {
        uint8_t byte = name.data[i];
        if (byte >= 'A' && byte <= 'Z') byte = (uint8_t)(byte + 32);
        if (text[i] == 0) return 1;
        if (byte != (uint8_t)text[i]) return byte < (uint8_t)text[i] ? -1 : 1;
    }
    return text[name.size] == 0 ? 0 : -1;
}

NOINLINE const struct command *command_find(struct slice name)
{
    for (uint32_t slot = slot_of(name); slots[slot] != NULL; slot = (slot + 1) % SLOT_COUNT) {
        if (compare_fold(name, slots[slot]->name) == 0) return slots[slot];
    }
    return NULL;
}

NOINLINE const struct command *command_find_trusted(struct slice name)
{
    if (name.size == 0 || name.data[0] != '\r') return command_find(name);
    for (uint32_t i = command_count(); i < command_count_all(); i++) {
        if (slice_equal(name, slice_text(table[i].name))) return &table[i];
    }
    return NULL;
}

/* A faster compare_fold(), which fails unless @text consists of letters. */
static bool equals_letters(struct slice name, const char *text)
{
    for (uint64_t i = 0; i < name.size; i++) {
        const uint8_t letter = (uint8_t)text[i];
        if ((uint8_t)(name.data[i] | 0x20) != letter || letter < 'a') return false;
    }
    return text[name.size] == 0;
}

const struct command *command_find_again(struct slice name, const struct command *guess)
{
    return guess != NULL && equals_letters(name, guess->name) ? guess : command_find(name);
}

bool command_arity_fits(const struct command *command, uint32_t count)
{
    if (command->arity >= 0) return count == (uint32_t)command->arity;
    return count >= (uint32_t)-command->arity;
}
