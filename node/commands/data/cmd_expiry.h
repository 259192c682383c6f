/* cmd_expiry.h - how commands say when a key or a field is to expire. */
#ifndef KV_COMMANDS_DATA_CMD_EXPIRY_H
#define KV_COMMANDS_DATA_CMD_EXPIRY_H

#include "node/shard/eval.h"

/* Seconds or milliseconds, from now or since the epoch. */
enum expiry_kind { EXPIRY_NONE, EXPIRY_EX, EXPIRY_PX, EXPIRY_EXAT, EXPIRY_PXAT };

enum expiry_kind cmd_expiry_named(struct slice word);
/* The argument @at as an expiry (storage/moment.h). False: it is no integer, is below @min, or ends later than @max_ms
 * after the epoch (an error was replied). */
bool cmd_expiry_read(struct eval *eval, uint32_t at, enum expiry_kind kind, int64_t min,
                     int64_t max_ms, uint64_t *expiry_ms);

/* One bit for each of NX, XX, GT and LT; 0: @word is none of them. */
uint32_t cmd_expiry_condition(struct slice word);
/* Whether such @conditions let the expiry @wanted take the place of @current. */
bool cmd_expiry_holds(const struct eval *eval, uint32_t conditions, uint64_t current,
                      uint64_t wanted);

#endif
