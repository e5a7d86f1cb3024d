package hls

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"weir/proxy/proxytest"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/frames"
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

var seamInit = mp4.InitSegmentOf(&mp4.TrackConfig{Track: media.VideoTrack(media.H264), CodecString: "avc1.64001F"})

func addFrames(m *Muxer, all []*media.Frame, offset time.Duration) {
	for _, f := range all {
		var b mp4.FragmentBuilder
		b.StartTrack(1, int64((f.PTS+offset)*9/100_000))
		b.Add(f.Data, 3600, 0, f.IsKey)
		m.Add(&mp4.Fragment{Head: seamInit, Key: f.IsKey, Begins: f.PTS + offset, Lasts: seamFrame, Bytes: b.Fragment(1)})
	}
}

// Wherever a muxer is sealed, and whether the successor's flow is behind or a GOP ahead, the segments have each frame
// once, and start with keyframes.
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
			if !bytes.Equal(got, want) || next.open().discontinuities != 0 || midGOP > 0 {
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

// Release 10 ends a segment where it is sealed, so a seam would start the next one within a GOP.
func TestOnlyARecordingSplitsAGOPAtItsSeam(t *testing.T) {
	t.Parallel()
	f := func(encode func(testing.TB, *Muxer) []byte, isRecorded, wantsSeam bool) {
		t.Helper()
		old, video := newTestMuxer(Options{IsRecorded: isRecorded}), media.VideoTrack(media.H264)
		addFrames(old, numberedFrames(0, 220, 1000, time.Minute), 0)
		sealed, err := Read(bytes.NewReader(encode(t, old)), Options{})
		proxytest.Must(t, err)
		next, _ := sealed.Resume(old.opt)
		seam := next.Seam(video)
		for _, f := range numberedFrames(100, 220, 1000, time.Hour) {
			seam.WriteFrame(f)
		}
		if seam.IsFound != wantsSeam {
			t.Errorf("the seam is found: %v", seam.IsFound)
		}
	}
	f(encodeAsRelease10, false, false)
	f(encodeAsRelease10, true, true)
	f(encodeSealed, false, true)
}

// A seamSession is how one connection delivers a stream.
type seamSession struct {
	zero      time.Duration // the PTS of the stream's start
	audioLag  time.Duration // of its arrival, behind the video
	audioSkew time.Duration // of its PTS
}

// A seamStream has audio frames of 1024 samples that repeat after period frames, and may have video.
type seamStream struct {
	audio  media.Track
	period int
	video  *media.VideoParams
}

// deliver writes the frames that arrive between two video frames.
func (s seamStream) deliver(to frames.Sink, session seamSession, from, until int) {
	params, length := frames.AudioParamsOf(&s.audio), s.audio.Time(1024)
	next := max(0, int((time.Duration(from)*seamFrame-session.audioLag)/length))
	for _, f := range numberedFrames(from, until, 1000, session.zero) {
		for ; time.Duration(next)*length+session.audioLag < f.PTS-session.zero; next++ {
			at := session.zero + session.audioSkew + s.audio.Time(int64(next)*1024)
			data := bytes.Repeat(fmt.Appendf(nil, "%04d", next%s.period), 256)
			if slices.Contains(to.Tracks(), s.audio) {
				to.WriteFrame(&media.Frame{Track: 1, Data: data, PTS: at, Duration: length, IsKey: true, Audio: params})
			}
		}
		if s.video != nil {
			f.DTS, f.Duration, f.Video = f.PTS, seamFrame, s.video
			to.WriteFrame(f)
		}
	}
}

func (s seamStream) tracks() []media.Track {
	if s.video == nil {
		return []media.Track{s.audio}
	}
	return []media.Track{media.VideoTrack(media.H264), s.audio}
}

// mux passes frames to m through a new packager.
func (s seamStream) mux(t *testing.T, m *Muxer, shift time.Duration, deliver func(frames.Sink)) {
	p, err := mp4.NewProgramPackager(s.tracks())
	proxytest.Must(t, err)
	p.ReuseFragments()
	p.Shift(shift)
	first := p.Newest()
	deliver(p)
	for f := first.After(); f != nil; f = f.After() {
		m.Add(f)
	}
}

// samplesOf returns the data of a track in the complete segments, and the largest gap or overlap between them.
func samplesOf(m *Muxer, track int) (data []byte, step time.Duration) {
	var end time.Duration
	for _, g := range m.segments[:len(m.segments)-1] {
		for _, f := range g.init.Track(track).Frames(bytes.Join(g.tracks()[track].Fragment(0, 0), nil)) {
			if g.init.Configs()[track].Codec == media.FLAC {
				f.Data = mp4.FLACSamples(f.Data)
			}
			if end > 0 {
				step = max(step, (f.DTS - end).Abs())
			}
			data, end = append(data, f.Data...), f.DTS+f.Duration
		}
	}
	return data, step
}

// A successor has the same audio as a muxer that never moved, although its packager makes other fragments.
func TestSeamKeepsEveryAudioFrame(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	aac, g711, video := aacTrack(""), media.AudioTrack(media.Mulaw, 48000, 1), newBroadcast(t).params
	aac.ID, g711.ID = 1, 1
	first := seamSession{zero: time.Minute}
	for name, c := range map[string]struct {
		seamStream
		second seamSession
		lead   int // of the successor's flow, in video frames
	}{
		"same interleaving": {seamStream{aac, 1000, video}, seamSession{time.Hour, 0, 0}, 0},
		"later audio":       {seamStream{aac, 1000, video}, seamSession{time.Hour, 130 * ms, 0}, 0},
		"earlier audio":     {seamStream{aac, 1000, video}, seamSession{time.Hour, -130 * ms, 0}, 0},
		"later PTS":         {seamStream{aac, 1000, video}, seamSession{time.Hour, 130 * ms, 20 * ms}, 0},
		"earlier PTS":       {seamStream{aac, 1000, video}, seamSession{time.Hour, 130 * ms, -20 * ms}, 0},
		"G.711":             {seamStream{g711, 1000, video}, seamSession{time.Hour, 130 * ms, 20 * ms}, 0},
		"silence":           {seamStream{aac, 1, video}, seamSession{time.Hour, 130 * ms, 0}, 0},
		"radio":             {seamStream{aac, 1000, nil}, seamSession{time.Hour + 10*ms, 0, 0}, 0},
		"radio with a tone": {seamStream{aac, 3, nil}, seamSession{time.Hour, 0, 0}, 0},
		"radio that lags":   {seamStream{aac, 1000, nil}, first, -8},
	} {
		t.Run(name, func(t *testing.T) {
			opt := Options{Window: time.Minute, IsRecorded: true}
			whole := newTestMuxer(opt)
			c.mux(t, whole, 0, func(to frames.Sink) { c.deliver(to, first, 0, 400) })
			for sealedAt := 195; sealedAt < 215; sealedAt += 4 {
				old := newTestMuxer(opt)
				c.mux(t, old, 0, func(to frames.Sink) { c.deliver(to, first, 0, sealedAt) })
				sealed, err := Read(bytes.NewReader(encodeSealed(t, old)), Options{})
				proxytest.Must(t, err)
				next, _ := sealed.Resume(old.opt)
				seam := next.Seam(c.tracks()[0])
				c.deliver(&seam, c.second, 100, sealedAt+c.lead)
				if !seam.IsFound {
					t.Fatalf("sealed at %d: no seam", sealedAt)
				}
				next.Continue()
				c.mux(t, next, seam.Offset, func(to frames.Sink) { c.deliver(to, c.second, 100, 320) })
				for track := range c.tracks() {
					want, _ := samplesOf(whole, track)
					got, step := samplesOf(next, track)
					if !bytes.HasPrefix(want, got) || len(got) < len(want)*2/3 {
						t.Fatalf("sealed at %d: track %d skips or repeats frames", sealedAt, track)
					}
					if step > c.second.audioSkew.Abs()+10*ms || next.open().discontinuities > 0 {
						t.Fatalf("sealed at %d: track %d is interrupted for %v", sealedAt, track, step)
					}
				}
			}
		})
	}
}
