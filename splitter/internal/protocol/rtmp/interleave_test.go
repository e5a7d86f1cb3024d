package rtmp

import (
	"testing"

	"weir/splitter/internal/format/flv"
)

func TestInterleaverSpreadsBunchedAudio(t *testing.T) {
	var last, audio uint32
	written := 0
	q := interleaver{write: func(tag flv.Tag) {
		if step := int32(tag.Time - last); max(step, -step) > 250 {
			t.Errorf("a step from %d to %d ms", last, tag.Time)
		}
		last, written = tag.Time, written+1
	}}
	for video := uint32(0); video < 4000; video += 40 {
		q.add(flv.Tag{Type: flv.Video, Time: video})
		for ; video%600 == 0 && audio < video; audio += 20 {
			q.add(flv.Tag{Type: flv.Audio, Time: audio})
		}
	}
	q.flush()
	if written != 100+180 {
		t.Errorf("%d tags were written", written)
	}
}

func TestInterleaverIsBounded(t *testing.T) {
	q := interleaver{write: func(flv.Tag) {}}
	for range 20 {
		q.add(flv.Tag{Type: flv.Video, Time: maxWait, Body: make([]byte, 1<<20)})
		if len(q.held) > maxHeld>>20 {
			t.Fatalf("%d MiB wait", len(q.held))
		}
	}
	q.add(flv.Tag{Type: flv.Video, Time: maxWait + 1})
	if len(q.held) > 0 {
		t.Error("video waits for audio that has stopped")
	}
}
