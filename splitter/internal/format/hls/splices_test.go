package hls

import (
	"slices"
	"testing"
	"time"

	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media/scte35"
)

func TestPendingSplicesWithOneEventID(t *testing.T) {
	short := scte35.NewInsert(1, true, 2*time.Second)
	open, end := scte35.NewInsert(1, true, 0), scte35.NewInsert(1, false, 0)
	for name, c := range map[string]struct {
		sections    [][]byte
		times, want []time.Duration
	}{
		"corrections": {[][]byte{short, short, end, end}, []time.Duration{6, 7, 9, 10}, []time.Duration{7, 10}},
		"durations":   {[][]byte{short, short, short}, []time.Duration{6, 12, 12}, []time.Duration{6, 12}},
		"ends":        {[][]byte{open, end, open, end}, []time.Duration{6, 8, 12, 14}, []time.Duration{6, 8, 12, 14}},
	} {
		var s spliceState
		for i, section := range c.sections {
			s.add(&mp4.Event{PTS: c.times[i] * time.Second, Data: section})
		}
		var got []time.Duration
		for _, p := range s.Pending {
			got = append(got, p.PTS/time.Second)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: pending at %d, want %d", name, got, c.want)
		}
	}
}
