package flow

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
)

// An rtpTrackState holds one track's RTP rewriting state and its mapping to the flow's media clock. Flow.mu guards it.
type rtpTrackState struct {
	rtp.ClockMapping // between outgoing timestamps and media time
	num              rtp.Rewriter
	pace             rtp.TimestampTracker
	data             bool                // neither video nor audio
	isSparse         bool                // see sparse.go
	priority         int                 // the track with the lowest value drives the clock
	codec            rtp.Codec           // set only for video tracks other than the primary
	open             bool                // such a track has had a keyframe in this epoch
	types            *sdp.PayloadTypeMap // maps the source's payload types to the viewers'; nil if equal
	omitted          payloadTypeSet      // those that are not in the viewers' SDP; all if the track is not

	started         bool // a packet has been stored in this epoch
	lastInput       sourceRTPHeader
	arrived         time.Time // arrival time of the last stored packet
	gaplessUntil    time.Time // a new epoch has the next frame, unless the track pauses until then; see Flow.Continue
	packets, octets uint32    // totals for sender reports
	origin          originSenderReport
	delay           arrivalDelayTracker
	normalizedTrack
}

// A sourceRTPHeader holds the RTP header fields of a packet as the source sent it.
type sourceRTPHeader struct {
	known bool // a packet has arrived in this epoch
	ssrc  uint32
	seq   uint16
	ts    uint32
}

// An originSenderReport is the last RTCP sender report that the origin sent for a track on the current connection.
type originSenderReport struct {
	at    time.Time // zero if unset
	ts    uint32    // the origin's RTP timestamp
	fresh bool      // not yet used for slewing
}

func newRTPTrackState(rate int) *rtpTrackState {
	if rate <= 0 {
		rate = 90000 // the SDP gives no rate; a wrong guess only scales intervals
	}
	var b [4]byte
	rand.Read(b[:]) //nolint:errcheck // never fails
	return &rtpTrackState{
		ClockMapping: rtp.ClockMapping{Rate: rate}, num: rtp.Rewriter{SSRC: binary.BigEndian.Uint32(b[:])},
	}
}

// SetIdentity derives the flow's SSRCs from name, so that the same stream has the same SSRCs on every edge and another
// edge can take over sending it. Call it before the first packet.
func (f *Flow) SetIdentity(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i, t := range f.tracks {
		t.num.SSRC = SSRC(name, i)
	}
}

// SSRC returns the SSRC of a track in a flow whose identity is name.
func SSRC(name string, track int) uint32 {
	h := fnv.New32a()
	fmt.Fprintf(h, "%s %d", name, track)
	return h.Sum32()
}

// detectNewEncoder records a packet's header and reports whether it comes from another encoder than the last. A new
// SSRC is not enough evidence, because some cameras use a new one for each GOP.
func (t *rtpTrackState) detectNewEncoder(pkt []byte) bool {
	ssrc, seq, ts := rtp.SSRC(pkt), rtp.Seq(pkt), rtp.Timestamp(pkt)
	ahead := int16(seq - t.lastInput.seq)
	another := t.lastInput.known && ssrc != t.lastInput.ssrc &&
		(ahead < -100 || ahead > 1000 || t.Duration(ts-t.lastInput.ts).Abs() > 10*time.Second)
	t.lastInput = sourceRTPHeader{true, ssrc, seq, ts}
	return another
}

// continuesFrame reports whether a packet directly follows the last one, and shares its normalized timestamp.
func (t *rtpTrackState) continuesFrame(pkt []byte, now time.Time) bool {
	before := sourceRTPHeader{true, rtp.SSRC(pkt), rtp.Seq(pkt) - 1, rtp.Timestamp(pkt)}
	wasNormalized := t.started && t.seq == before.seq && t.in == before.ts
	return wasNormalized && t.lastInput == before && now.Sub(t.arrived) < longSilence
}

// clockJumpThreshold is the smallest timestamp step that counts as the source setting its clock. Smaller steps reach
// RTSP viewers unchanged.
const clockJumpThreshold = time.Minute

// isClockJump reports whether the source has set its clock since the last packet. The size of such a jump differs
// between tracks, because timestamps wrap after 13 hours at 90 kHz but after 149 hours at 8 kHz. During a pause,
// timestamps may either advance or stand still; neither is a jump.
func (t *rtpTrackState) isClockJump(inTS uint32, since time.Duration) bool {
	_, last := t.num.Last()
	step := t.Duration(t.num.MapTimestamp(inTS) - last)
	return !t.data && (step < -clockJumpThreshold || step > since+clockJumpThreshold)
}

// bridgeJump removes a clock jump: the packet's outgoing timestamp advances by the wall time since the last packet.
func (t *rtpTrackState) bridgeJump(pkt []byte, since time.Duration) {
	_, last := t.num.Last()
	t.num.Begin(rtp.Seq(pkt), rtp.Timestamp(pkt), last+max(t.pace.Step(), uint32(rtp.Ticks(since, t.Rate))))
	t.origin = originSenderReport{}
}

// anchor makes the track's last RTP timestamp the reference point for converting between timestamps and media time. The
// conversion works only within 2^31 ticks of that point, about six hours at 90 kHz.
func (t *rtpTrackState) anchor() {
	_, last := t.num.Last()
	t.At, t.TS = t.Time(last), last
}

// longSilence is a pause after which timestamps may have wrapped around.
const longSilence = time.Hour

// reanchor maps the first timestamp after a long silence to media time at.
func (t *rtpTrackState) reanchor(inTS uint32, at time.Time) {
	t.At, t.TS = at, t.num.MapTimestamp(inTS)
	t.num.SetLastTimestamp(t.TS)
}
