/* metrics_series.h - the values of labelled metrics. Each function is a series callback of struct metric
 * (metrics.h). */
#ifndef KV_MONITORING_METRICS_METRICS_SERIES_H
#define KV_MONITORING_METRICS_METRICS_SERIES_H

#include "node/monitoring/metrics/metrics.h"

bool metrics_of_requests(struct core *core, uint32_t at, struct metric_series *series);
bool metrics_of_stages(struct core *core, uint32_t at, struct metric_series *series);
bool metrics_of_family_commands(struct core *core, uint32_t at, struct metric_series *series);
bool metrics_of_family_errors(struct core *core, uint32_t at, struct metric_series *series);
bool metrics_of_family_times(struct core *core, uint32_t at, struct metric_series *series);
bool metrics_of_member_connected(struct core *core, uint32_t at, struct metric_series *series);
bool metrics_of_member_lag_entries(struct core *core, uint32_t at, struct metric_series *series);
bool metrics_of_member_lag_ms(struct core *core, uint32_t at, struct metric_series *series);
bool metrics_of_member_round_trip(struct core *core, uint32_t at, struct metric_series *series);
bool metrics_of_member_sent(struct core *core, uint32_t at, struct metric_series *series);
bool metrics_of_member_received(struct core *core, uint32_t at, struct metric_series *series);
bool metrics_of_memory(struct core *core, uint32_t at, struct metric_series *series);
bool metrics_of_refusals(struct core *core, uint32_t at, struct metric_series *series);
bool metrics_of_findings(struct core *core, uint32_t at, struct metric_series *series);
bool metrics_of_stalls(struct core *core, uint32_t at, struct metric_series *series);
bool metrics_of_build(struct core *core, uint32_t at, struct metric_series *series);

#endif
