/* Which findings suppress which. */
#include "node/monitoring/finding.h"
#include "tests/test.h"

TEST(finding, a_refused_member_does_not_hide_a_broken_link_between_others)
{
    const struct finding refused = {.code = "refused", .member = "a", .severity = FINDING_CRITICAL};
    const struct finding link = {.code = "link_down", .member = "c", .severity = FINDING_WARNING};
    struct findings findings = {0};
    findings_add(&findings, &refused);
    findings_add(&findings, &link);
    findings_filter_and_sort(&findings);
    EXPECT_EQ(findings.count, 2);
    findings_close(&findings);
}
