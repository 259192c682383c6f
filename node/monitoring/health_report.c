#include "node/monitoring/health_report.h"

#include "storage/base/check.h"

static void put_latency(struct health_latency latency, struct buf *out)
{
    buf_u32(out, latency.sustained_us);
    buf_u32(out, latency.peak_us);
    buf_u32(out, latency.baseline_us);
}

void health_report_encode(const struct health_report *report, struct buf *out)
{
    CHECK(report->link_count <= PEERS_MAX);
    buf_u8(out, (uint8_t)report->level);
    buf_u8(out, (uint8_t)report->cause);
    buf_u8(out, (uint8_t)report->relieved);
    buf_u8(out, (uint8_t)report->link_count);
    buf_u32(out, report->work_us);
    buf_u64(out, report->served);
    put_latency(report->reads, out);
    put_latency(report->writes, out);
    put_latency(report->threads, out);
    buf_u64(out, report->unanswered);
    buf_u32(out, report->wait_us);

    for (uint32_t i = 0; i < report->link_count; i++) {
        buf_u64(out, report->links[i].node);
        buf_u8(out, report->links[i].silent_count);
        put_latency(report->links[i].round_trip, out);
    }
}

static struct health_latency read_latency(struct reader *reader)
{
    struct health_latency latency;
    latency.sustained_us = reader_u32(reader);
    latency.peak_us = reader_u32(reader);
    latency.baseline_us = reader_u32(reader);
    return latency;
}

static enum health_cause read_cause(struct reader *reader)
{
    const uint8_t cause = reader_u8(reader);
    return cause < HEALTH_CAUSES ? (enum health_cause)cause : HEALTH_NO_CAUSE;
}

bool health_report_decode(struct reader *reader, struct health_report *report)
{
    const uint8_t level = reader_u8(reader);
    if (level > HEALTH_SICK) return false;
    *report = (struct health_report){.level = (enum health_level)level};
    report->cause = read_cause(reader);
    report->relieved = read_cause(reader);
    report->link_count = reader_u8(reader);
    if (report->link_count > PEERS_MAX) return false;
    report->work_us = reader_u32(reader);
    report->served = reader_u64(reader);
    report->reads = read_latency(reader);
    report->writes = read_latency(reader);
    report->threads = read_latency(reader);
    report->unanswered = reader_u64(reader);
    report->wait_us = reader_u32(reader);

    for (uint32_t i = 0; i < report->link_count; i++) {
        report->links[i].node = reader_u64(reader);
        report->links[i].silent_count = reader_u8(reader);
        report->links[i].round_trip = read_latency(reader);
    }
    return !reader->bad;
}
