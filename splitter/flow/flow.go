// Package flow holds the media of live streams in memory. A source writes into a flow, any number of outputs read it.
//
//	source ──► Flow: number, find key frames, end bursts ──► ring ──► Reader of each output
//	                                                          └─ wakes the workers of the Pool, which serve Receivers
//
// A flow knows tracks, time, key frames and how far each reader has come. It outlives its source: numbers and time
// stamps go on with the next one. It knows nothing of sessions, URLs or viewers' rights.
//
// A source calls Begin, Packet and SenderReport, Away when it is lost, and End. An output takes a Reader (Read, ReadPast,
// or Open and Start) and joins with a Receiver, which a worker calls when there is something new. Receivers never wait for anybody.
//
// Limits: packets of 65535 bytes. A new reader is given at most 8 MiB, 16384 packets or 10 s of the past. One that is
// more than 1 MiB behind jumps to the newest key frame.
//
// Locks: Flow.mu before share.mu, worker.mu and copies.mu. Callers may hold theirs before any of these.
package flow

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy/rtp"
	"weir/proxy/sdp"
)

// A Flow is the media of one stream. It takes the packets of a source, of all its lives one after another,
// numbers them, finds key frames, and publishes bursts.
type Flow struct {
	ring         *ring // written with mu held
	fanout       *fanout
	log          *zap.Logger            // for panics on timer goroutines; may be nil
	publish      func()                 // called after each publication, with mu held: must not block
	largePackets atomic.Bool            // a packet has come that does not fit a datagram
	title        atomic.Pointer[string] // what is on the air; nil if nobody says

	mu        sync.Mutex
	media     []sdp.Media // as viewers were told
	tracks    []*track
	clock     mediaClock
	video     primaryVideo
	bursts    burstTimer
	reports   reportSchedule
	fastStart *fastStart // of those who begin now; nil: nobody has yet
	ended     bool       // nothing comes any more
	bytes     uint64     // of RTP taken in
	dropped   uint64     // packets dropped here: too long for a frame, or malformed
}

// newFlow prepares for the tracks of a description, back channels included
// (they stay silent).
func newFlow(s *sdp.Session, cname string, publish func()) *Flow {
	f := &Flow{ring: newRing(), publish: publish, media: s.Media, video: primaryVideo{track: -1}, reports: reportSchedule{cname: cname}}
	for i, m := range s.Media {
		t := newTrack(m.ClockRate)
		t.data = isData(m)
		f.tracks = append(f.tracks, t)
		if m.Type == "video" && m.IsPlayable() {
			if f.video.track < 0 {
				f.video.track, f.video.codec = i, rtp.CodecOf(m.Encoding)
			} else {
				f.video.hasOthers, t.codec = true, rtp.CodecOf(m.Encoding)
			}
		}
	}
	f.clock.tracks = sortByClockPriority(s.Media, f.tracks)
	if f.video.track >= 0 {
		announced := rtp.ParseParameterSets(s.Media[f.video.track].Fmtp)
		f.video.sets = parameterSets{announced: announced, current: announced}
	}
	f.ring.hasKeyframes.Store(f.video.codec != rtp.Other)
	f.ring.audioOnly = f.video.track < 0
	return f
}

// data reports whether a medium is neither pictures nor sound.
func isData(m sdp.Media) bool { return m.Type != "video" && m.Type != "audio" }

// leadersFirst are the tracks that come from the source, pictures before sound before data.
func sortByClockPriority(media []sdp.Media, tracks []*track) (sorted []*track) {
	for _, kind := range []string{"video", "audio", ""} {
		for i, m := range media {
			if m.IsPlayable() && (m.Type == kind || kind == "" && isData(m)) {
				sorted = append(sorted, tracks[i])
			}
		}
	}
	return sorted
}

// Begin tells that the next packets come from another life of the source, and what that says of itself.
func (f *Flow) Begin(s *sdp.Session, now time.Time) {
	f.newEpoch(now)
	f.setSourceSDP(s)
}

// End says goodbye to all readers. No packets may come any more.
func (f *Flow) End(now time.Time) {
	f.publishBye(now)
	f.stop()
}

// Join has a worker serve a receiver whenever there is something new, until leave is called.
func (f *Flow) Join(r Receiver) (leave func()) { return f.fanout.add(r) }

// Watched reports whether there are receivers.
func (f *Flow) HasReceivers() bool { return f.fanout.hasReceivers() }

// source tells that the next packets come from another life of the source.
// Viewers wait for its first key frame; the old picture is no place to start.
func (f *Flow) newEpoch(now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.flush(now)
	f.clock.newEpoch()
	f.closeGate(now)
}

// Away tells that the source is gone: nobody shall start at a picture that has
// ended.
func (f *Flow) SourceLost() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.ring.dropCache()
	f.resetFastStart()
}

// stop ends the timers; no packets may come any more.
func (f *Flow) stop() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.ended = true
	f.ring.dropCache()
	f.resetFastStart()
	for _, t := range []*time.Timer{f.bursts.timer, f.reports.timer} {
		if t != nil {
			t.Stop()
		}
	}
	f.bursts.armed = false
}

// Large reports whether a packet has come that does not fit a datagram.
func (f *Flow) HasLargePackets() bool { return f.largePackets.Load() }

// Received is how many bytes of RTP were taken in.
func (f *Flow) BytesReceived() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.bytes
}

// SetTitle tells what is on the air from here on. Other edges hear of it by the reports.
func (f *Flow) SetTitle(title string) {
	if before := f.title.Swap(&title); before != nil && *before == title {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if now := time.Now(); !f.ended && f.clock.settle(now) {
		f.report(now)
	}
}

// Title is what is on the air; "" if nobody has said.
func (f *Flow) Title() string {
	if title := f.title.Load(); title != nil {
		return *title
	}
	return ""
}

// SSRC is what the packets of a track have, whatever the source.
func (f *Flow) SSRC(track int) uint32 { return f.tracks[track].num.SSRC }

// TrackOf is the track that has an SSRC, and the rate of its time stamps; -1 for none.
func (f *Flow) TrackBySSRC(ssrc uint32) (i, rate int) {
	i = slices.IndexFunc(f.tracks, func(t *track) bool { return t.num.SSRC == ssrc })
	if i < 0 {
		return i, 0
	}
	return i, f.tracks[i].Rate
}
