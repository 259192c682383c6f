/* commandstats_tally.c - the nested commands of a job. See commandstats.h. */
#include "node/metrics/commandstats.h"
#include "node/runtime/context.h"

struct tally_row {
    uint32_t row;
    uint64_t calls, failed;
};

struct tally_error {
    char code[sizeof((struct errors *)0)->codes[0].code];
    uint64_t count;
};

/* A transaction or script uses few different commands. */
static struct tally_row *find_row(struct commandstats_tally *tally, uint32_t row)
{
    for (uint64_t at = 0; at < tally->rows.size; at += sizeof(struct tally_row)) {
        struct tally_row *item = (void *)(tally->rows.data + at);
        if (item->row == row) return item;
    }
    struct tally_row *added = (void *)buf_extend(&tally->rows, sizeof *added);
    *added = (struct tally_row){.row = row};
    return added;
}

/* Scripts can invent any number of codes. Those that do not fit count as the last one. */
static struct tally_error *find_error(struct commandstats_tally *tally, struct slice text)
{
    struct tally_error wanted = {.count = 0};
    struct tally_error *item = NULL;
    for (uint64_t i = 0; i < text.size && i + 1 < sizeof wanted.code && text.data[i] > ' '; i++)
        wanted.code[i] = (char)text.data[i];
    for (uint64_t at = 0; at < tally->errors.size; at += sizeof wanted) {
        item = (void *)(tally->errors.data + at);
        if (strcmp(item->code, wanted.code) == 0 || at == ERRORS_CODES_MAX * sizeof wanted)
            return item;
    }
    item = (void *)buf_extend(&tally->errors, sizeof wanted);
    *item = wanted;
    return item;
}

void commandstats_tally_call(struct commandstats_tally *tally, uint32_t row)
{
    find_row(tally, row)->calls++;
}

void commandstats_tally_reply(struct commandstats_tally *tally, uint32_t row, struct slice reply,
                              bool is_sent)
{
    if (reply.size == 0 || reply.data[0] != RESP_ERROR) return;
    find_row(tally, row)->failed++;
    if (is_sent) find_error(tally, slice_of(reply.data + 1, reply.size - 1))->count++;
}

void commandstats_tally_close(struct core *core, struct commandstats_tally *tally, bool counts)
{
    for (uint64_t at = 0; counts && at < tally->rows.size; at += sizeof(struct tally_row)) {
        const struct tally_row *item = (void *)(tally->rows.data + at);
        struct commandstats_row *row = &core->commandstats->rows[item->row];
        row->calls += item->calls;
        row->accounted += item->calls; /* Their time is included in the enclosing command. */
        row->failed += item->failed;
    }
    for (uint64_t at = 0; counts && at < tally->errors.size; at += sizeof(struct tally_error)) {
        const struct tally_error *item = (void *)(tally->errors.data + at);
        errors_add(core, slice_text(item->code), item->count);
    }
    buf_close(&tally->rows);
    buf_close(&tally->errors);
}
