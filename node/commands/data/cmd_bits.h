/* cmd_bits.h - bitmap commands (cmd_bits.c) and bit field commands (cmd_bitfield.c).
 *
 * A write that would change nothing is skipped. */
#ifndef KV_COMMANDS_DATA_CMD_BITS_H
#define KV_COMMANDS_DATA_CMD_BITS_H

#include "node/engine/eval.h"

/* Parses argument @at as a bit offset. "#n" means n * @width, unless @width is 0. False: an error reply was written. */
bool cmd_bits_offset(struct eval *eval, uint32_t at, uint32_t width, uint64_t *place);

#endif
