package ctl

import (
	"strings"
	"testing"

	"weir/proxy/monitor/stream"
)

func TestStreamRow(t *testing.T) {
	var s listedStream
	s.Path, s.State, s.LastError, s.BitrateIn = "/a", stream.Failed, "down", 10
	s.Tracks, s.Lag, s.LossRatio = []stream.Track{{Codec: "H.264", FrameRate: 29.97}}, 8, 0.05
	const want = "/a|0|failed|H.264|-|10 bit/s|29.97|8.0s|5.0%|down"
	if got := strings.Join(s.row(), "|"); got != want {
		t.Errorf("%q, want %q", got, want)
	}
	if got := formatBitrate(999_900); got != "1 Mbit/s" {
		t.Errorf("%q, want 1 Mbit/s", got)
	}
}
