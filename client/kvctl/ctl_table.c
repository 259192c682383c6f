#include "client/kvctl/ctl_table.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "client/kvctl/ctl.h"

void ctl_table_head(struct ctl_table *table, const char *const *names, size_t columns)
{
    table->columns = columns;
    table->rows = 0;
    ctl_table_row(table);
    for (size_t i = 0; i < columns; i++) ctl_table_cell(table, i, CTL_BOLD, "%s", names[i]);
}

void ctl_table_row(struct ctl_table *table)
{
    if (table->rows == CTL_ROWS_MAX) table->rows--; /* More members than a cluster can have. */
    memset(table->cells[table->rows], 0, sizeof table->cells[0]);
    table->rows++;
}

void ctl_table_cell(struct ctl_table *table, size_t column, enum ctl_colour colour,
                    const char *format, ...)
{
    struct ctl_cell *cell = &table->cells[table->rows - 1][column];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(cell->text, sizeof cell->text, format, args);
    va_end(args);
    cell->colour = colour;
    for (char *at = cell->text; *at != 0; at++) {
        if ((unsigned char)*at < ' ' || *at == 127) *at = '?';
    }
}

static void put_cell(const struct ctl_cell *cell, size_t width, bool right, bool last, bool colour)
{
    static const char *const codes[] = {"", "\033[1m", "\033[32m", "\033[33m", "\033[31m"};
    const size_t size = ctl_text_width(kv_text(cell->text));
    const int gap = (int)(width > size ? width - size : 0);
    const bool painted = colour && cell->colour != CTL_PLAIN;
    (void)printf("%*s%s", right ? gap : 0, "", painted ? codes[cell->colour] : "");
    ctl_put_text(kv_text(cell->text), true);
    if (painted) (void)fputs("\033[0m", stdout);
    if (!last) (void)printf("%*s", (right ? 0 : gap) + 2, "");
}

void ctl_table_print(const struct ctl_table *table, bool colour)
{
    size_t widths[CTL_COLUMNS_MAX] = {0};
    for (size_t row = 0; row < table->rows; row++) {
        for (size_t i = 0; i < table->columns; i++) {
            const size_t size = ctl_text_width(kv_text(table->cells[row][i].text));
            if (size > widths[i]) widths[i] = size;
        }
    }
    for (size_t row = 0; row < table->rows; row++) {
        for (size_t i = 0; i < table->columns; i++) {
            put_cell(&table->cells[row][i], widths[i], (table->right >> i & 1) != 0,
                     i + 1 == table->columns, colour);
        }
        (void)fputc('\n', stdout);
    }
}
