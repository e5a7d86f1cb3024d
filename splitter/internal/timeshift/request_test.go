package timeshift

import (
	"testing"
	"time"
)

func TestParseRangeAsTyped(t *testing.T) {
	want := time.Date(2026, 1, 31, 20, 15, 0, 0, time.UTC)
	for _, text := range []string{
		"1769890500", "2026-01-31T20:15:00Z", "20260131T201500Z", "20260131-201500Z", "2026-01-31t20:15z",
		"2026-01-31T22:15:00+0200", "2026-01-31 22:15:00.0 02:00", "2026-01-31T15:15-05", "2026-01-31 20:15 UTC",
	} {
		if r, err := ParseRange(text, ""); err != nil || !r.Start.Equal(want) {
			t.Errorf("utc=%s: %v, %v", text, r.Start, err)
		}
	}
	for _, text := range []string{"129600", "36h", "1.5d", "1D12H", "1 day 12 hours", "2160min"} {
		if r, err := ParseRange("1", text); err != nil || r.End.Sub(r.Start) != 36*time.Hour {
			t.Errorf("duration=%s: %v, %v", text, r, err)
		}
	}
	for _, bad := range [][2]string{
		{"2026-01-31T20:15:00", ""}, {"20261331T201500Z", ""}, {"1", "-1d"}, {"1", "0d"}, {"1", "1 month"},
		{"1", "99999999w"}, {"1", "1..5d"},
	} {
		if _, err := ParseRange(bad[0], bad[1]); err == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}
