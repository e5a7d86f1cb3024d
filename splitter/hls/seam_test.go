package hls

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"weir/proxy/proxytest"
	"weir/splitter/internal/format/media"
	"weir/splitter/mp4"
)

const seamFrame, seamGOP = 40 * time.Millisecond, 50

// numberedFrames returns frames whose data repeats after period frames. Frame 0 would be at the given time.
func numberedFrames(from, to, period int, zero time.Duration) (all []*media.Frame) {
	for n := from; n < to; n++ {
		data := fmt.Appendf(nil, "frame %04d", n%period)
		all = append(all, &media.Frame{Data: data, PTS: zero + time.Duration(n)*seamFrame, IsKey: n%seamGOP == 0})
	}
	return all
}

func addFrames(m *Muxer, frames []*media.Frame, offset time.Duration) {
	init := mp4.InitSegmentOf(&mp4.TrackConfig{Track: media.VideoTrack(media.H264), CodecString: "avc1.64001F"})
	for _, f := range frames {
		var b mp4.FragmentBuilder
		b.StartTrack(1, int64((f.PTS+offset)*9/100_000))
		b.Add(f.Data, 3600, 0, f.IsKey)
		m.Add(&mp4.Fragment{Head: init, Key: f.IsKey, Begins: f.PTS + offset, Lasts: seamFrame, Bytes: b.Fragment(1)})
	}
}

// Wherever a muxer is sealed, and whether the successor's flow is behind or a GOP ahead, the segments have each frame
// once.
func TestSeamKeepsEveryFrame(t *testing.T) {
	t.Parallel()
	for sealedAt := 200; sealedAt < 250; sealedAt += 3 {
		for _, c := range []struct{ lead, period int }{{-10, 1000}, {-2, 1000}, {0, 1000}, {55, 1000}, {0, seamGOP}} {
			old := newTestMuxer(Options{Window: time.Minute, IsRecorded: true})
			addFrames(old, numberedFrames(0, sealedAt, c.period, time.Minute), 0)
			sealed, err := Read(bytes.NewReader(encodeSealed(t, old)), Options{})
			proxytest.Must(t, err)
			next, _ := sealed.Resume(old.opt)
			seam := next.Seam(media.Track{})
			for _, f := range numberedFrames(100, sealedAt+c.lead, c.period, time.Hour) {
				seam.WriteFrame(f)
			}
			if !seam.IsFound || seam.Offset != time.Minute-time.Hour {
				t.Fatalf("sealed at %d, %+v: found %v at %v", sealedAt, c, seam.IsFound, seam.Offset)
			}
			next.Continue()
			addFrames(next, numberedFrames(100, 401, c.period, time.Hour), seam.Offset)

			var got, want []byte
			for _, f := range numberedFrames(0, 400, c.period, 0) {
				want = append(want, f.Data...)
			}
			midGOP := 0
			for _, g := range next.segments[:len(next.segments)-1] {
				got = g.tracks()[0].Append(got)
				if g.keySize == 0 {
					midGOP++
				}
			}
			if !bytes.Equal(got, want) || next.open().discontinuities != 0 || midGOP > 1 {
				t.Errorf("sealed at %d, %+v:\n%s", sealedAt, c, get(t, next, StandardPlaylist))
			}
		}
	}
}

func TestSeamIsNotFoundInOtherMedia(t *testing.T) {
	t.Parallel()
	old := newTestMuxer(Options{IsRecorded: true})
	addFrames(old, numberedFrames(0, 220, 1000, time.Minute), 0)
	old.Seal()
	next, _ := old.Resume(old.opt)
	seam := next.Seam(media.Track{})
	for _, f := range numberedFrames(250, 400, 1000, time.Hour) {
		seam.WriteFrame(f)
	}
	if seam.IsFound {
		t.Errorf("found at %v", seam.Offset)
	}
}
