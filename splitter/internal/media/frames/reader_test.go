package frames

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/media"
)

// A packetList is a Source of video packets.
type packetList [][]byte

func (l *packetList) Packet() (pkt []byte, track int) {
	if len(*l) > 0 {
		pkt, *l = (*l)[0], (*l)[1:]
	}
	return pkt, 0
}

func (*packetList) PTS(ts uint32, _ int) time.Duration { return media.Time(int64(ts), 90000) }

// A frameList is a Sink that keeps copies of the frames of an H.264 track.
type frameList struct {
	media.PlainSink
	isEager bool
	frames  []string
}

func (*frameList) Tracks() []media.Track       { return []media.Track{media.VideoTrack(media.H264)} }
func (l *frameList) IsEager() bool             { return l.isEager }
func (l *frameList) WriteFrame(f *media.Frame) { l.frames = append(l.frames, string(f.Data)) }

// A sink that is not eager can join a reader with only eager sinks at any packet.
func TestMergeIntoEagerReader(t *testing.T) {
	const count = 12
	var packets packetList
	w := Packetizer{Type: 96, Most: 100}
	emit := func(pkt []byte) { packets = append(packets, bytes.Clone(pkt)) }
	for _, set := range testH264.sets {
		w.WriteNAL(rtp.H264, set, 0, false, emit)
	}
	w.WriteNAL(rtp.H264, []byte(testH264.key), 0, true, emit)
	for n := 1; n < count; n++ {
		w.WriteNAL(rtp.H264, fmt.Appendf([]byte(testH264.delta), "%150d", n), uint32(3600*n), true, emit)
	}
	var want frameList
	NewReader(new(packets), &want).Work(1 << 20)
	if len(want.frames) != count-1 {
		t.Fatalf("%d frames, want all %d but the last", len(want.frames), count)
	}
	for at := len(packets) / 2; at < len(packets); at++ {
		eager, holding, source := &frameList{isEager: true}, &frameList{}, packets[:at]
		r, other := NewReader(&source, eager), NewReader(new(packets[:at]), holding)
		r.Work(1 << 20)
		other.Work(1 << 20)
		if !r.Merge(other) {
			t.Fatalf("at packet %d, the reader does not merge", at)
		}
		source = packets[at:]
		r.Work(1 << 20)
		if !slices.Equal(holding.frames, want.frames) {
			t.Errorf("merged at packet %d, the new sink got %q", at, holding.frames)
		}
		if len(eager.frames) != count || !slices.Equal(eager.frames[:count-1], want.frames) {
			t.Errorf("merged at packet %d, the eager sink got %q", at, eager.frames)
		}
	}
}
