package outcome

import (
	"testing"
	"time"
)

func TestTimesInLines(t *testing.T) {
	start := time.Date(2026, 12, 31, 23, 59, 59, 0, time.FixedZone("", 3600))
	for _, d := range []time.Duration{0, 999_999, time.Millisecond, time.Second - 1, time.Second, 0, time.Hour} {
		at := start.Add(d)
		if got, want := string(appendTime(nil, at)), at.UTC().Format("2006-01-02T15:04:05.000Z"); got != want {
			t.Errorf("%v: %s, want %s", at, got, want)
		}
	}
	for d, want := range map[time.Duration]string{
		0: "0.000000", 499: "0.000000", 1501: "0.000002", time.Second - 1: "1.000000", time.Hour + 20_000: "3600.000020",
	} {
		if got := string(appendSeconds(nil, d)); got != want {
			t.Errorf("%v: %s, want %s", d, got, want)
		}
	}
}
