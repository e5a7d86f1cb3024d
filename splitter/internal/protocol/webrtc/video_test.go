package webrtc

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/pion/rtcp"
	"github.com/prometheus/client_golang/prometheus"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/splitter/internal/transport/netio"
)

const (
	ms            = time.Millisecond
	frameInterval = 40 * ms
)

// A scenario is a stream, and one viewer on a line with a drop-tail queue of 100 ms. Times are since the first frame.
type scenario struct {
	bitrate, keyBytes int
	gop               time.Duration
	lineRate          int // bits per second
	rtt               time.Duration
	loss              float64 // at random
	join, end         time.Duration

	sourceEnd   time.Duration    // 0 for never
	outage      [2]time.Duration // of the line
	lostAtStart int              // packets
	pliInterval time.Duration    // of a client that asks regardless of need
	// isPlain replaces the videoSender with a forwarder that sends live packets at once, and lost ones once per
	// round trip.
	isPlain bool
}

// A simPacket is a packet on the line.
type simPacket struct {
	seq                    int64
	frame                  int // of the source
	isKey, isFirst, isLast bool
}

// A simulation runs a scenario on a clock of its own. Its viewer behaves like libwebrtc.
type simulation struct {
	scenario
	random   *rand.Rand
	now      time.Duration
	events   map[time.Duration][]func()
	sender   *videoSender
	resendAt map[uint16]time.Duration // of the plain forwarder

	busyUntil     time.Duration
	sent, dropped int // the latter by the queue

	received      map[int64]simPacket
	missing       map[int64]time.Duration // when each is requested next
	newest, next  int64                   // next is the packet that the decoder needs; 0 before a keyframe
	keys          []int64                 // first packets of keyframes
	shown         []int
	first, latest time.Duration // when frames were shown
	nextPLI       time.Duration
	frozen        time.Duration // in gaps of over 190 ms between frames, as browsers count freezes
}

func (c scenario) run(seed uint64) *simulation {
	s := &simulation{
		scenario: c, random: rand.New(rand.NewPCG(seed, 1)), events: map[time.Duration][]func(){},
		received: map[int64]simPacket{}, missing: map[int64]time.Duration{}, resendAt: map[uint16]time.Duration{},
	}
	track := newSender(&track{log: newPacketLog(videoClockRate)}, &section{chosen: &sdp.Format{}})
	track.index = 65000
	s.sender = &videoSender{sender: track, metrics: new(newMetrics(prometheus.NewRegistry())), onSkip: func() {}}
	for ; s.now < c.end; s.now += netio.PaceInterval {
		if s.now%frameInterval == 0 && (c.sourceEnd == 0 || s.now < c.sourceEnd) {
			s.encode()
		}
		for _, event := range s.events[s.now] {
			event()
		}
		if s.now >= c.join {
			s.send()
			s.sendFeedback()
		}
	}
	return s
}

func (s *simulation) clock() time.Time { return time.Unix(1e9, 0).Add(s.now) }

func (s *simulation) at(t time.Duration, event func()) {
	t = t.Truncate(netio.PaceInterval) + netio.PaceInterval
	s.events[t] = append(s.events[t], event)
}

// encode adds a frame, each of whose payloads begins with its number, and whether the payload is its first.
func (s *simulation) encode() {
	frame, isKey := int(s.now/frameInterval), s.now%s.gop == 0
	size := s.keyBytes
	if !isKey {
		mean := (float64(s.bitrate)/8*s.gop.Seconds() - float64(size)) / float64(s.gop/frameInterval-1)
		size = int(mean * (0.8 + 0.4*rand.New(rand.NewPCG(uint64(frame), 2)).Float64()))
	}
	f := videoFrame{timestamp: uint32(frame) * 3600, isKey: isKey}
	for payload := range slices.Chunk(make([]byte, size+4), maxPayload) {
		if len(payload) >= 4 {
			binary.BigEndian.PutUint32(payload, uint32(frame)<<1|uint32(bit(f.payloads == nil, 1)))
			f.payloads = append(f.payloads, payload)
		}
	}
	s.sender.log.addVideo(f)
	s.sender.log.publish()
}

func (s *simulation) send() {
	w := s.sender.log.published.Load()
	switch {
	case !s.isPlain:
		s.sender.send(maxLogBytes, s.clock(), s.transmit)
	case s.sender.run == nil:
		s.sender.startLive(w.end())
	default:
		s.sender.sendNew(w, maxLogBytes, s.transmit)
	}
}

func (s *simulation) transmit(w *window, position int64) int {
	const overhead = 16 + 8 + 20 + 14 // SRTP, UDP, IP, Ethernet
	payload := w.at(position).payload
	size, mark := rtp.HeaderLen+len(payload), binary.BigEndian.Uint32(payload)
	p := simPacket{seq: s.sender.indexAt(position), frame: int(mark >> 1), isFirst: mark&1 == 1}
	p.isKey, p.isLast = time.Duration(p.frame)*frameInterval%s.gop == 0, w.at(position).marker
	s.sent++
	if s.busyUntil-s.now > 100*ms {
		s.dropped++
		return size
	}
	s.busyUntil = max(s.busyUntil, s.now) + time.Duration(8*(size+overhead))*time.Second/time.Duration(s.lineRate)
	if s.sent > s.lostAtStart {
		s.carry(s.busyUntil, func() { s.receive(p) })
	}
	return size
}

// carry delivers a packet in either direction, unless the line loses it.
func (s *simulation) carry(from time.Duration, deliver func()) {
	isDown := s.now >= s.outage[0] && s.now < s.outage[1]
	if !isDown && s.random.Float64() >= s.loss {
		s.at(from+s.rtt/2, deliver)
	}
}

func (s *simulation) receive(p simPacket) {
	if _, isDuplicate := s.received[p.seq]; isDuplicate {
		return
	}
	if s.newest == 0 {
		s.newest, s.nextPLI = p.seq, s.now+200*ms
	}
	for ; s.newest < p.seq; s.newest++ {
		s.missing[s.newest+1] = s.now
	}
	s.received[p.seq] = p
	delete(s.missing, p.seq)
	if p.isKey && p.isFirst {
		s.keys = append(s.keys, p.seq)
	}
	for _, key := range s.keys {
		if key > s.next && s.decode(key) {
			maps.DeleteFunc(s.missing, func(seq int64, _ time.Duration) bool { return seq < key })
		}
	}
	for s.decode(s.next) {
	}
}

// decode shows the frame that begins with a packet, if it is complete.
func (s *simulation) decode(from int64) bool {
	for seq := from; ; seq++ {
		p, ok := s.received[seq]
		if !ok || p.isFirst != (seq == from) {
			return false
		}
		if !p.isLast {
			continue
		}
		if s.shown == nil {
			s.first = s.now
		} else if s.now-s.latest > 190*ms {
			s.frozen += s.now - s.latest
		}
		s.shown, s.next, s.latest, s.nextPLI = append(s.shown, p.frame), seq+1, s.now, s.now+3*time.Second
		return true
	}
}

func (s *simulation) sendFeedback() {
	var due []uint16
	for _, seq := range slices.Sorted(maps.Keys(s.missing)) {
		if s.missing[seq] <= s.now {
			due, s.missing[seq] = append(due, uint16(seq)), s.now+100*ms
		}
	}
	if due != nil {
		s.carry(s.now, func() { s.handleNACK(due) })
	}
	isPeriodic := s.pliInterval > 0 && (s.now-s.join)%s.pliInterval == 0
	isStuck := s.newest > 0 && s.now >= s.nextPLI
	if isStuck {
		s.nextPLI = s.now + 200*ms
	}
	if (isPeriodic || isStuck) && !s.isPlain {
		s.carry(s.now, func() { s.sender.handlePLI(s.clock()) })
	}
}

func (s *simulation) handleNACK(lost []uint16) {
	if !s.isPlain {
		s.sender.handleNACK(rtcp.NackPairsFromSequenceNumbers(lost), s.rtt, s.clock())
		return
	}
	w := s.sender.log.published.Load()
	for _, seq := range lost {
		if position, ok := s.sender.find(seq); ok && w.has(position) && s.now >= s.resendAt[seq] {
			s.resendAt[seq] = s.now + s.rtt + 100*ms
			s.transmit(w, position)
		}
	}
}

// lag returns how far the last frame that was shown is behind the source.
func (s *simulation) lag() time.Duration {
	if s.shown == nil {
		return s.end
	}
	return s.end - time.Duration(s.shown[len(s.shown)-1])*frameInterval
}

func (s *simulation) String() string {
	return fmt.Sprintf("joined at %v: %d frames after %v, frozen for %v, %v behind; the queue dropped %d of %d packets",
		s.join, len(s.shown), s.first-s.join, s.frozen, s.lag(), s.dropped, s.sent)
}

// play runs a scenario, and checks that the viewer sees no frame twice.
func play(t *testing.T, c scenario, seed uint64) *simulation {
	t.Helper()
	s := c.run(seed)
	t.Log(s)
	for i := 1; i < len(s.shown); i++ {
		if s.shown[i] <= s.shown[i-1] {
			t.Fatalf("frame %d follows frame %d", s.shown[i], s.shown[i-1])
		}
	}
	return s
}

var wideLine = scenario{
	bitrate: 1e6, keyBytes: 20e3, gop: 8 * time.Second, lineRate: 100e6, rtt: 40 * ms,
	join: 3 * time.Second, end: 14 * time.Second,
}

func TestPLIsReplayNothing(t *testing.T) {
	dead, deadAtJoin, periodic := wideLine, wideLine, wideLine
	dead.sourceEnd, deadAtJoin.sourceEnd, periodic.pliInterval = 5*time.Second, 2*time.Second, 500*ms
	for c, frames := range map[scenario]int{dead: 125, deadAtJoin: 50, periodic: 349} {
		if s := play(t, c, 1); len(s.shown) < frames || s.first-c.join > 100*ms {
			t.Errorf("want %d frames, the first at once", frames)
		}
	}
}

func TestLostKeyframeIsReplayed(t *testing.T) {
	c := wideLine
	c.lostAtStart = 1
	if s := play(t, c, 1); s.first-c.join > 600*ms || s.lag() > 100*ms {
		t.Error("want video soon after the second PLI")
	}
}

func TestVideoResumesAfterAnOutage(t *testing.T) {
	for _, from := range []time.Duration{4 * time.Second, 6500 * ms, 9 * time.Second} { // a keyframe is at 8 s
		c := wideLine
		c.outage = [2]time.Duration{from, from + 3*time.Second}
		if s := play(t, c, 1); s.frozen > 3300*ms || s.lag() > 100*ms {
			t.Errorf("want video within 300 ms of the outage at %v", from)
		}
	}
}

func TestRandomLossIsNoCongestion(t *testing.T) {
	for seed := range uint64(3) {
		c := wideLine
		c.bitrate, c.keyBytes, c.gop, c.loss = 2e6, 60e3, 2*time.Second, 0.1
		if s := play(t, c, seed); len(s.shown) < 280 || s.lag() > 400*ms || s.sender.pacer != nil {
			t.Error("want nearly all frames, and no pacing")
		}
	}
}

// Each line has 30% more than its stream needs.
func TestNarrowLines(t *testing.T) {
	for name, c := range map[string]scenario{
		"long GOP":        {bitrate: 1e6, keyBytes: 15e3, gop: 8 * time.Second, rtt: 80 * ms},
		"large keyframes": {bitrate: 1.8e6, keyBytes: 83e3, gop: 2 * time.Second, rtt: 80 * ms},
		"low bitrate":     {bitrate: 300e3, keyBytes: 10e3, gop: 4 * time.Second, rtt: 40 * ms},
		"far away":        {bitrate: 1e6, keyBytes: 50e3, gop: 2 * time.Second, rtt: 300 * ms},
	} {
		t.Run(name, func(t *testing.T) {
			random := rand.New(rand.NewPCG(3, 4))
			for seed := range uint64(4) {
				c.lineRate, c.isPlain = c.bitrate*13/10, false
				c.join = time.Duration(random.Int64N(int64(2 * c.gop))).Truncate(netio.PaceInterval)
				c.end = c.join + 20*time.Second
				s := play(t, c, seed)
				c.isPlain = true
				plain := play(t, c, seed)
				// Both count the time before the first frame as frozen.
				if s.shown == nil || s.first-c.join > c.gop+time.Second || s.lag() > time.Second {
					t.Error("want video from the next keyframe on")
				}
				if plain.shown != nil && s.first+s.frozen > plain.first+plain.frozen+plain.lag()+200*ms {
					t.Error("want no more freezes than with a plain forwarder")
				}
				if s.dropped > s.sent/5 {
					t.Error("the line is flooded")
				}
			}
		})
	}
}

func TestPacingEndsWhenTheLineRecovers(t *testing.T) {
	w, now := &window{gopRate: 125e3}, time.Unix(1e9, 0)
	p := newPacer(w, now)
	p.limit(150e3, now)
	elapsed := time.Duration(0)
	for ; p.probe(w, false, now.Add(elapsed)) && elapsed < time.Hour; elapsed += time.Second {
	}
	if elapsed < probeDelay || elapsed > 3*time.Minute {
		t.Errorf("pacing has ended after %v", elapsed)
	}
}

func TestResendsAreBounded(t *testing.T) {
	c := wideLine
	c.bitrate, c.end = 8e6, c.join+time.Second
	s := c.run(1)
	var lost []uint16
	for i := range 3 * maxResends {
		lost = append(lost, uint16(s.sender.index-3*maxResends+int64(i)))
	}
	s.handleNACK(lost)
	if len(s.sender.resends) != maxResends {
		t.Errorf("%d packets are queued", len(s.sender.resends))
	}
}
