/* cmd_bits.h - commands on strings as bitmaps (cmd_bits.c), and on numbers within them (cmd_bitfield.c).
 *
 * A change writes the whole value anew, so none is made that would leave it as it is. */
#ifndef KV_COMMANDS_DATA_CMD_BITS_H
#define KV_COMMANDS_DATA_CMD_BITS_H

#include "node/shard/eval.h"

/* The argument @at as the place of a bit; "#n" is n times @width, unless that is 0. False: an error was replied. */
bool cmd_bits_place(struct eval *eval, uint32_t at, uint32_t width, uint64_t *place);

#endif
