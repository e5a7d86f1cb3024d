package flow

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"time"

	"weir/proxy/rtp"
	"weir/proxy/sdp"
)

// A track is one track's numbering, and its relation to the media clock of its flow, whose lock guards it.
type track struct {
	rtp.ClockMapping // of outgoing time stamps, in media time
	num              rtp.Rewriter
	pace             rtp.TimestampTracker
	data             bool                // neither pictures nor sound
	codec            rtp.Codec           // of pictures beside the leading ones
	open             bool                // one that can be decoded has come of these, in the present life
	types            *sdp.PayloadTypeMap // of the present source, for viewers; nil: as they are
	accepted         *[128]bool          // the payload types that pass; nil: all

	started         bool        // in the present life of the source
	lastInput       inputHeader // the last packet
	arrived         time.Time   // when that was
	packets, octets uint32      // that went into the ring, as reports count
	origin          originReport
	delay           arrivalDelay
}

// An arrival is a packet as it came from the source.
type inputHeader struct {
	known bool // there was one in this life
	ssrc  uint32
	seq   uint16
	ts    uint32
}

// An originReport is the last sender report of the origin in the present life.
type originReport struct {
	at    time.Time // zero for none
	ts    uint32    // as the origin numbers
	fresh bool      // not looked at since it came
}

func newTrack(rate int) *track {
	if rate <= 0 {
		rate = 90000 // only differences are off where the description does not say
	}
	var b [4]byte
	rand.Read(b[:]) //nolint:errcheck // never fails
	return &track{ClockMapping: rtp.ClockMapping{Rate: rate}, num: rtp.Rewriter{SSRC: binary.BigEndian.Uint32(b[:])}}
}

// Identify has the packets of a flow say that they are of a name: of all flows of that name alike, so that another edge can
// go on with it. It comes before the first packet.
func (f *Flow) SetIdentity(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i, t := range f.tracks {
		t.num.SSRC = SSRC(name, i)
	}
}

// SSRC is what the packets of a track have whose flow is identified by a name.
func SSRC(name string, track int) uint32 {
	h := fnv.New32a()
	fmt.Fprintf(h, "%s %d", name, track)
	return h.Sum32()
}

// replaced notes a packet as it came, and reports whether it is of another encoder than the one
// before. Another SSRC alone says nothing: some cameras take one for each group of pictures.
func (t *track) detectNewEncoder(pkt []byte) bool {
	ssrc, seq, ts := rtp.SSRC(pkt), rtp.Seq(pkt), rtp.Timestamp(pkt)
	ahead := int16(seq - t.lastInput.seq)
	another := t.lastInput.known && ssrc != t.lastInput.ssrc && (ahead < -100 || ahead > 1000 || t.Duration(ts-t.lastInput.ts).Abs() > 10*time.Second)
	t.lastInput = inputHeader{true, ssrc, seq, ts}
	return another
}

// set is by how much a source is taken to have set its clock. Less shows in all tracks alike.
const clockJumpThreshold = time.Minute

// jumps reports whether a source has set its clock in the time since the last packet. Time stamps that are made of it then say something
// else in each track, for they go round after 13 hours at 90 kHz and after 149 at 8 kHz. Where a track pauses they may go on or stand still.
func (t *track) isClockJump(inTS uint32, since time.Duration) bool {
	_, last := t.num.Last()
	step := t.Duration(t.num.MapTimestamp(inTS) - last)
	return !t.data && (step < -clockJumpThreshold || step > since+clockJumpThreshold)
}

// goOn numbers a packet after such a jump: it is as much later than the last one as it has arrived.
func (t *track) bridgeJump(pkt []byte, since time.Duration) {
	_, last := t.num.Last()
	t.num.Begin(rtp.Seq(pkt), rtp.Timestamp(pkt), last+max(t.pace.Step(), uint32(rtp.Ticks(since, t.Rate))))
	t.origin = originReport{}
}

// anchor moves the anchor to the last time stamp: differences must stay below
// 2^31 ticks, six hours of video.
func (t *track) anchor() {
	_, last := t.num.Last()
	t.At, t.TS = t.Time(last), last
}

// long is a silence after which time stamps may have gone round.
const longSilence = time.Hour

// breaks tells that a packet comes after a long silence: its time is the clock's.
func (t *track) reanchor(inTS uint32, at time.Time) {
	t.At, t.TS = at, t.num.MapTimestamp(inTS)
	t.num.SetLastTimestamp(t.TS)
}
