package muxtest

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/frames"
)

// An unsteadyCamera generates video on track 0 and AAC on track 1, with disturbed timestamps. Each frame contains its
// true capture time. All times are in seconds.
type unsteadyCamera struct {
	*rand.Rand
	tracks  [2]track
	rates   [2]float64
	length  float64
	bFrames int     // between two other frames
	paced   bool    // frames are sent one frame duration apart, and not as soon as they can be encoded
	latency float64 // of the video encoder
	jitter  float64 // of the network
	reports float64 // interval of sender reports; 0 for none
	drift   [2]float64

	jumps, strays, pauses [2][]disturbance
	frameRates, stalls    []disturbance
	wallClockSteps        []disturbance
	gops, losses, outages []disturbance // the source reconnects after an outage
	audioOnly             bool          // the audio is track 0, and there is no video
	log                   []string
}

// A disturbance has a time and a size: seconds, or frames per second.
type disturbance struct{ at, size float64 }

// A cameraEvent is the arrival of an RTP packet or, if pkt is nil, of a sender report.
type cameraEvent struct {
	at    float64
	track int
	pkt   []byte
	ntp   float64
	ts    uint32
}

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

func newUnsteadyCamera(seed uint64, length float64) *unsteadyCamera {
	r := rand.New(rand.NewPCG(seed, 0))
	rate := pick(r, 16000, 44100, 48000)
	audio := track{kind: "audio", rtpmap: fmt.Sprintf("MPEG4-GENERIC/%d/1", rate), fmtp: "sizelength=13;indexlength=3"}
	c := &unsteadyCamera{
		Rand: r, tracks: [2]track{h264, audio}, rates: [2]float64{90000, float64(rate)}, length: length,
		jitter: pick(r, 0, 0.005, 0.02), reports: pick(r, 1.0, 2, 5), frameRates: []disturbance{{0, 25}},
		gops: []disturbance{{0, 1}},
	}
	if c.bFrames = pick(r, 0, 0, 0, 1, 3); c.bFrames > 0 {
		c.tracks[0] = pick(r, h264, h265) // only the second declares them
		c.paced = c.tracks[0] == h265 && r.IntN(2) == 0
	}
	return c
}

func sumUntil(all []disturbance, at float64) (sum float64) {
	for _, d := range all {
		if d.at <= at {
			sum += d.size
		}
	}
	return sum
}

// during returns the disturbance that is in progress at a time.
func during(all []disturbance, at float64) (disturbance, bool) {
	for _, d := range all {
		if d.at <= at && at < d.at+d.size {
			return d, true
		}
	}
	return disturbance{}, false
}

// latest returns the size of the last disturbance up to a time.
func latest(all []disturbance, at float64) (size float64) {
	for _, d := range all {
		if d.at <= at {
			size = d.size
		}
	}
	return size
}

func (c *unsteadyCamera) frameRate(at float64) float64 { return latest(c.frameRates, at) }

// timestamp returns a track's clock at a time. It wraps around after a few seconds.
func (c *unsteadyCamera) timestamp(track int, at float64) uint32 {
	return uint32(int64(math.Round((at*(1+c.drift[track]) + sumUntil(c.jumps[track], at) - 9) * c.rates[track])))
}

// captureTag marks a frame with its capture time.
func captureTag(at float64) string { return fmt.Sprintf("@%09.4f", at) }

// events returns all that the camera sends, in the order of arrival.
func (c *unsteadyCamera) events() []cameraEvent {
	all := slices.Concat(c.video(), c.audio())
	for track := range c.tracks {
		c.addStrays(all, track)
		for at := 0.0; c.reports > 0 && at < c.length; at += c.reports * (0.8 + 0.4*c.Float64()) {
			if _, paused := during(c.pauses[track], at); !paused {
				ntp := at + sumUntil(c.wallClockSteps, at)
				all = append(all, cameraEvent{at: at, track: track, ntp: ntp, ts: c.timestamp(track, at)})
			}
		}
	}
	all = slices.DeleteFunc(all, func(e cameraEvent) bool {
		_, lost := during(c.losses, e.at)
		_, away := during(c.outages, e.at)
		return lost || away || c.audioOnly && e.track == 0
	})
	slices.SortStableFunc(all, func(a, b cameraEvent) int { return cmp.Compare(a.at, b.at) })
	last := 0.0
	for i := range all {
		if stall, ok := during(c.stalls, all[i].at); ok {
			last = max(last, stall.at+stall.size)
		}
		last = max(last, all[i].at+c.jitter*c.Float64())
		all[i].at = last
	}
	return all
}

// addStrays changes the timestamps of single packets.
func (c *unsteadyCamera) addStrays(all []cameraEvent, track int) {
	for _, d := range c.strays[track] {
		if i := slices.IndexFunc(all, func(e cameraEvent) bool {
			return e.track == track && e.at >= d.at && e.pkt != nil
		}); i >= 0 {
			pkt := all[i+c.IntN(2)*(1-track)].pkt // a keyframe has several packets
			binary.BigEndian.PutUint32(pkt[4:], rtp.Timestamp(pkt)+uint32(int64(d.size*c.rates[track])))
		}
	}
}

// video returns closed GOPs. B-frames are sent after the frame that follows them.
func (c *unsteadyCamera) video() (all []cameraEvent) {
	x, w := c.tracks[0], frames.Packetizer{Type: 96, Most: 100}
	next := 0.0
	send := func(nal string, captured, sent float64) {
		if step := 1 / c.frameRate(captured); c.paced {
			sent = min(max(sent, next), sent+step*float64(c.bFrames))
			next = sent + step
		}
		nal += captureTag(captured) + strings.Repeat("-", 100*c.IntN(2))
		w.WriteNAL(rtp.CodecOf(x.rtpmap[:4]), []byte(nal), c.timestamp(0, captured), true, func(pkt []byte) {
			all = append(all, cameraEvent{at: sent + c.latency, pkt: bytes.Clone(pkt)})
		})
	}
	for at := 0.0; at < c.length; at += 1 / c.frameRate(at) {
		if pause, ok := during(c.pauses[0], at); ok {
			at = pause.at + pause.size
		}
		send(x.key, at, at)
		for start := at; at < min(start+latest(c.gops, at), c.length+1); {
			step := 1 / c.frameRate(at)
			at += step * float64(c.bFrames+1)
			send(x.delta, at, at)
			for i := c.bFrames; i > 0; i-- {
				send(x.delta, at-step*float64(i), at)
			}
		}
	}
	return all
}

func (c *unsteadyCamera) audio() (all []cameraEvent) {
	w, step := frames.Packetizer{Type: 96, Most: 100}, 1024/c.rates[1]/(1+c.drift[1])
	for n := 0.0; n*step < c.length; n++ {
		if _, paused := during(c.pauses[1], n*step); !paused {
			w.WriteAudio(media.AAC, []byte(captureTag(n*step)), c.timestamp(1, n*step), func(pkt []byte) {
				all = append(all, cameraEvent{at: (n + 1) * step, track: 1, pkt: bytes.Clone(pkt)})
			})
		}
	}
	return all
}
