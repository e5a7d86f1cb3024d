package muxtest

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/media/frames"
)

// An outputFrame is a frame of the packaged output. Its times are in seconds. captured is -1 for silence.
type outputFrame struct{ captured, pts, dts, duration float64 }

// An output holds the video and audio frames of one packager.
type output struct {
	name   string
	tracks [2][]outputFrame
	gaps   int // that an MP4 packager has announced
}

func capturedAt(data []byte) float64 {
	_, tag, ok := bytes.Cut(data, []byte("@0"))
	if at, err := strconv.ParseFloat(string(tag[:min(len(tag), 8)]), 64); ok && err == nil {
		return at
	}
	return -1
}

// startPackagers starts an MP4 and a TS packager from the flow's history.
func startPackagers(t *testing.T, f *flow.Flow, sections []sdp.Media) (work func(), outputs func() []output) {
	toMP4, err := mp4.NewPackager(media.Tracks(sections))
	proxytest.Must(t, err)
	toTS, err := mpegts.NewPackager(media.Tracks(sections))
	proxytest.Must(t, err)
	a, b := frames.NewReader(new(f.NewHistoryReader()), toMP4), frames.NewReader(new(f.NewHistoryReader()), toTS)
	before, first := toMP4.Newest(), (*mpegts.PacketBurst)(nil)
	work = func() {
		for a.Work(1 << 30); first == nil && b.Work(1); {
			first = toTS.Start(canceled())
		}
		b.Work(1 << 30)
	}
	return work, func() []output {
		return []output{
			readMP4(collect(before.After(), (*mp4.Fragment).After), sections),
			readTS(joinBursts(collect(first, (*mpegts.PacketBurst).After)), sections),
		}
	}
}

// readMP4 relies on the fixed layout of fragments, because a general parser takes most of the test's time.
func readMP4(fragments []*mp4.Fragment, media []sdp.Media) output {
	o, u32 := output{name: "MP4"}, binary.BigEndian.Uint32
	for i, f := range fragments {
		if f.Away && i > 0 {
			o.gaps++
		}
		for traf := f.Bytes[24:u32(f.Bytes)]; len(traf) > 0; traf = traf[u32(traf):] {
			track, dts, data := u32(traf[20:])-1, float64(binary.BigEndian.Uint64(traf[36:])), f.Bytes[u32(traf[60:]):]
			rate := float64(media[track].ClockRate)
			for s := range slices.Chunk(traf[64:u32(traf)], 16) {
				duration, size, pts := float64(u32(s)), u32(s[4:]), dts+float64(int32(u32(s[12:])))
				frame := outputFrame{capturedAt(data[:size]), pts / rate, dts / rate, duration / rate}
				o.tracks[track], dts, data = append(o.tracks[track], frame), dts+duration, data[size:]
			}
		}
	}
	return o
}

func readTS(ts []byte, media []sdp.Media) output {
	var packets [2][][]byte // PES packets
	for p := range slices.Chunk(ts, 188) {
		if p[1]&0x1f != 1 || p[3]&0x10 == 0 {
			continue
		}
		all, payload := &packets[p[2]], p[4:]
		if p[3]&0x20 != 0 {
			payload = payload[1+payload[0]:]
		}
		if p[1]&0x40 != 0 {
			*all = append(*all, nil)
		}
		(*all)[len(*all)-1] = append((*all)[len(*all)-1], payload...)
	}
	seconds := func(b []byte) float64 {
		return float64(int64(b[0]>>1&7)<<30|int64(b[1])<<22|int64(b[2]>>1)<<15|int64(b[3])<<7|int64(b[4]>>1)) / 90000
	}
	o := output{name: "TS"}
	for _, p := range packets[0] {
		o.tracks[0] = append(o.tracks[0], outputFrame{capturedAt(p[9+p[8]:]), seconds(p[9:]), seconds(p[4+p[8]:]), 0})
	}
	for _, p := range packets[1] {
		pts, step := seconds(p[9:]), 1024/float64(media[1].ClockRate)
		for frame := range slices.Chunk(p[9+p[8]:], 7+len(captureTag(0))) {
			o.tracks[1] = append(o.tracks[1], outputFrame{capturedAt(frame), pts, pts, step})
			pts += step
		}
	}
	return o
}

// stream sends the camera's events through a flow, and calls step before each one and at the end. It must run in a
// synctest bubble.
func (c *unsteadyCamera) stream(t *testing.T, step func(f *flow.Flow, media []sdp.Media, at float64)) {
	skipped := 0
	if c.audioOnly {
		skipped = 1
	}
	s, zero := &sdp.Session{Media: describe(t, c.tracks[skipped:]...)}, time.Now()
	at := func(seconds float64) time.Time { return zero.Add(time.Duration(seconds * 1e9)) }
	f := flow.NewFanoutPool(1, 0).New(s)
	f.Begin(s, zero)
	defer func() { f.End(time.Now()) }()
	outages := c.outages
	for _, e := range c.events() {
		step(f, s.Media, e.at)
		if wait := time.Until(at(e.at)); wait > 0 {
			time.Sleep(wait)
			synctest.Wait()
		}
		if len(outages) > 0 && e.at >= outages[0].at+outages[0].size {
			f.Begin(s, time.Now())
			outages = outages[1:]
		}
		if e.pkt == nil {
			f.SenderReport(e.track-skipped, rtp.NTP(at(e.ntp)), e.ts)
		} else {
			f.Packet(e.track-skipped, e.pkt, time.Now())
		}
	}
	step(f, s.Media, c.length)
}

// play streams the camera, and returns the outputs of packagers that start at the given times.
func (c *unsteadyCamera) play(t *testing.T, starts ...float64) (outputs []output) {
	synctest.Test(t, func(t *testing.T) {
		var nextWork float64
		var workers []func()
		var readers []func() []output
		c.stream(t, func(f *flow.Flow, media []sdp.Media, at float64) {
			if at >= nextWork || at == c.length { // the output does not depend on how often they work
				nextWork = at + 0.2
				for _, work := range workers {
					work()
				}
			}
			if len(starts) > 0 && at >= starts[0] {
				work, read := startPackagers(t, f, media)
				workers, readers, starts = append(workers, work), append(readers, read), starts[1:]
			}
		})
		for _, read := range readers {
			outputs = append(outputs, read()...)
		}
	})
	return outputs
}

// check tests the invariants of an output. Audio and video must be within limit of each other, except at the
// undecidable times.
func (c *unsteadyCamera) check(o output, limit float64, undecidable []disturbance) error {
	for track, all := range o.tracks {
		if len(all) == 0 || slices.MaxFunc(all, byCapture).captured < c.length-10 {
			return fmt.Errorf("track %d ends early", track)
		}
		for i, f := range all[1:] {
			if f.dts <= all[i].dts || f.dts < all[i].dts+all[i].duration-0.001 {
				return fmt.Errorf("track %d: %+v follows %+v", track, f, all[i])
			}
		}
	}
	video := slices.SortedFunc(slices.Values(o.tracks[0]), byCapture)
	for i, f := range video[1:] {
		_, excused := during(undecidable, f.captured)
		_, paused := during(c.pauses[0], (video[i].captured+f.captured)/2) // a jump hides the length of a pause
		excused = excused || paused && len(c.jumps[0])+len(c.strays[0]) > 0
		step := f.captured - video[i].captured
		if off := f.pts - video[i].pts - step*(1+c.drift[0]); !excused && math.Abs(off) > limit {
			return fmt.Errorf("the video steps by %.3f s too much from %+v to %+v", off, video[i], f)
		}
	}
	heard := -1.0
	for _, a := range o.tracks[1] {
		i, _ := slices.BinarySearchFunc(video, a, byCapture)
		_, excused := during(undecidable, a.captured)
		if i == 0 || i == len(video) {
			continue
		}
		v, next := video[i-1], video[i]
		offset := func(v outputFrame) float64 {
			return math.Abs(a.pts - v.pts - (a.captured-v.captured)*(1+c.drift[0]))
		}
		if _, paused := during(c.pauses[0], a.captured); !excused && !paused && min(offset(v), offset(next)) > limit {
			return fmt.Errorf("audio %+v is %.3f s from video %+v", a, offset(v), v)
		}
		if middle := (heard + a.captured) / 2; heard >= 0 && a.captured-heard > 0.5 && !excused {
			if _, paused := during(slices.Concat(c.pauses[:]...), middle); !paused {
				return fmt.Errorf("no audio from %.3f to %.3f s", heard, a.captured)
			}
		}
		heard = a.captured
	}
	return nil
}

func (f outputFrame) String() string { return fmt.Sprintf("%.3f at %.3f", f.captured, f.pts) }

func byCapture(a, b outputFrame) int { return cmp.Compare(a.captured, b.captured) }

// dropReports turns off sender reports. Only they can show that one track has more latency than the other, so the
// video gets that of the audio.
func (c *unsteadyCamera) dropReports() { c.reports, c.paced, c.latency = 0, false, 1024/c.rates[1] }

// verify checks outputs, and describes the camera if one fails.
func (c *unsteadyCamera) verify(t *testing.T, limit float64, undecidable []disturbance, all []output) {
	t.Helper()
	for _, o := range all {
		if err := c.check(o, limit, undecidable); err != nil {
			t.Errorf("%s: %v\n%d B-frames, paced %v, drift %.4f, jitter %v, reports every %v s, %v Hz\n%s",
				o.name, err, c.bFrames, c.paced, c.drift, c.jitter, c.reports, c.rates[1], strings.Join(c.log, "; "))
			return
		}
	}
}

// A change of the frame rate is no gap, and costs no audio.
func TestFrameRateChanges(t *testing.T) {
	for seed := range uint64(8) {
		c := newUnsteadyCamera(seed, 45)
		c.frameRates = []disturbance{{0, 25}, {5, 1}, {15, 60}, {20, 1}, {30, 5}}
		outputs := c.play(t, 0)
		c.verify(t, 0.002, nil, outputs)
		o := outputs[0]
		audio := o.tracks[1][:len(o.tracks[1])*9/10] // the last GOP outlasts the audio
		silent := slices.IndexFunc(audio, func(f outputFrame) bool { return f.captured < 0 })
		if o.gaps > 0 || silent >= 0 {
			t.Errorf("seed %d: %d gaps, silence at audio frame %d", seed, o.gaps, silent)
		}
	}
}

// Without sender reports, arrival times alone reveal jumps and drift.
func TestTimelineWithoutReports(t *testing.T) {
	for seed, drift := range []float64{-0.02, -0.01, 0.005, 0.02} {
		c := newUnsteadyCamera(uint64(seed), 35)
		c.dropReports()
		c.tracks[0], c.bFrames, c.drift[1] = h264, 0, drift
		c.jumps = [2][]disturbance{{{6, 40}, {12, -0.5}, {18, 0.11}}, {{9, -3}, {15, 7000}, {21, -0.11}}}
		c.verify(t, 0.1, nil, c.play(t, 0))
	}
}
