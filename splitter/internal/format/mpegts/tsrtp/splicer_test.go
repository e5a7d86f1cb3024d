package tsrtp

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/format/mpegts"
)

const (
	videoPID, audioPID = 0x100, 0x101
	frameInterval      = 40 * time.Millisecond
	secondSize         = (1 + 25*5) * PacketSize // bytes in one second of generateTS
)

// generateTS returns a stream with a PAT each second. Each frame has three video packets, the first with a PCR, and two
// audio packets. The seed determines the payloads and the first continuity counters.
func generateTS(seed uint64, start time.Duration, seconds int) (ts []byte) {
	random, counters := rand.NewChaCha8([32]byte{byte(seed)}), map[int]byte{}
	add := func(pid int, flags byte, head ...byte) {
		p := make([]byte, PacketSize)
		random.Read(p) //nolint:errcheck // never fails
		counters[pid]++
		copy(p, append([]byte{SyncByte, byte(pid >> 8), byte(pid), flags | (counters[pid]+byte(seed))&15}, head...))
		if len(head) > 0 {
			p[1] |= 0x40
		}
		ts = append(ts, p...)
	}
	for i := range 25 * seconds {
		at := start + time.Duration(i)*frameInterval
		pts := Ticks(at + time.Second)
		pes := []byte{
			0, 0, 1, 0xe0, 0, 0, 0x80, 0x80, 5,
			0x21 | byte(pts>>30)<<1, byte(pts >> 22), byte(pts>>14) | 1, byte(pts >> 7), byte(pts<<1) | 1,
		}
		if i%25 == 0 {
			add(0, 0x10, 0)
		}
		add(videoPID, 0x30, append([]byte{7, 0x10, 0, 0, 0, 0, 0, 0}, pes...)...)
		mpegts.Restamp(ts[len(ts)-PacketSize:], at)
		add(audioPID, 0x10, pes...)
		add(videoPID, 0x10)
		add(videoPID, 0x10)
		add(audioPID, 0x10)
	}
	return ts
}

// A splicedStream collects the output of a Splicer.
type splicedStream struct {
	Splicer
	t   *testing.T
	now time.Time
	ts  []byte
}

// send splices ts at a multiple of real time, and checks that the RTP packets stay valid and consecutive.
func (s *splicedStream) send(ts []byte, speed time.Duration) {
	in, out := uint16(0), s.seqOffset
	for b := range slices.Chunk(ts, PacketsPerRTP*PacketSize) {
		s.now = s.now.Add(time.Second * time.Duration(len(b)) / secondSize / speed)
		in++
		s.Splice(append([]byte{0x80, 33, byte(in >> 8), byte(in), 11: 0}, b...), s.now, func(pkt []byte) {
			if out++; rtp.Seq(pkt) != out || len(rtp.Payload(pkt)) > PacketsPerRTP*PacketSize {
				s.t.Fatalf("RTP packet %d has number %d and %d bytes", out, rtp.Seq(pkt), len(pkt))
			}
			s.ts = append(s.ts, rtp.Payload(pkt)...)
		})
	}
}

// check fails for a jump without discontinuity_indicator (ETSI TR 101 290, 1.4 and 2.3), and unless the stream has the
// given number of new time bases and the media of want.
func (s *splicedStream) check(name string, timeBases int, want ...[]byte) {
	s.t.Helper()
	counters, last, marked := map[int]byte{}, time.Duration(-1), 0
	for p := range slices.Chunk(s.ts, PacketSize) {
		before, isKnown := counters[PID(p)]
		counters[PID(p)] = p[3] & 15
		if isKnown && (p[3]-before)&15 != p[3]>>4&1 && !IsDiscontinuous(p) {
			s.t.Errorf("%s: the counter of PID %#x jumps", name, PID(p))
		}
		if pcr, ok := PCR(p); ok {
			if IsDiscontinuous(p) {
				marked++
			} else if last >= 0 && (pcr < last || pcr > last+maxPCRInterval) {
				s.t.Errorf("%s: the PCR jumps from %v to %v", name, last, pcr)
			}
			last = pcr
		}
	}
	if got, want := mediaOf(s.ts), mediaOf(slices.Concat(want...)); marked != timeBases || !bytes.Equal(got, want) {
		s.t.Errorf("%s: %d time bases and %d bytes, want %d and %d", name, marked, len(got), timeBases, len(want))
	}
}

// mediaOf returns the last 170 bytes of each audio and video packet that has a payload.
func mediaOf(ts []byte) (media []byte) {
	for p := range slices.Chunk(ts, PacketSize) {
		if PID(p) != 0 && p[3]&0x10 != 0 {
			media = append(media, p[PacketSize-170:]...)
		}
	}
	return media
}

func newSplicedStream(t *testing.T, first []byte) *splicedStream {
	s := &splicedStream{t: t, now: time.Now()}
	s.Connect()
	if s.send(first, 1); !bytes.Equal(s.ts, first) {
		t.Fatal("the first connection has been changed")
	}
	return s
}

func TestSplicerMarksBreaks(t *testing.T) {
	program, ad := generateTS(1, time.Hour, 6), generateTS(7, 0, 2)
	before, after := program[:3*secondSize], program[3*secondSize:]

	s := newSplicedStream(t, before)
	for _, ts := range [][]byte{ad, after} {
		s.Discontinuity()
		s.send(ts, 1)
	}
	s.check("an ad break", 2, before, ad, after)

	s = newSplicedStream(t, before)
	s.Discontinuity()
	s.send(after, 1)
	s.check("a discontinuity at which nothing jumps", 0, program)

	for _, start := range []time.Duration{0, 2 * time.Hour} {
		jumped := generateTS(1, start, 6)[3*secondSize:]
		s = newSplicedStream(t, before)
		s.send(jumped, 1)
		s.check("a jump that is not announced", 1, before, jumped)
	}

	f := func(name string, next, want []byte) {
		t.Helper()
		s := newSplicedStream(t, before)
		s.Connect()
		s.send(next, 1)
		s.check(name, 1, before, want)
	}
	f("failover to another encoder", ad, ad)
	f("failover within a GOP", ad[3*PacketSize:], ad[secondSize:])
	f("an outage of a second", after[secondSize:], after[secondSize:])
	restarted := generateTS(9, time.Hour, 4)
	f("an encoder restarts with the same timestamps", restarted, restarted)
	earlier := generateTS(9, time.Hour-30*time.Second, 4)
	f("an encoder restarts with earlier ones", earlier, earlier)
}

// Wherever one connection ends and the next starts, viewers get each packet once, on one time base.
func TestSplicerDropsReplay(t *testing.T) {
	const second = secondSize / PacketSize
	all, random := generateTS(1, time.Hour, 20), rand.New(rand.NewPCG(1, 2))
	for range 50 {
		begin, end := 5*secondSize, (7*second+random.IntN(4*second))*PacketSize
		s := newSplicedStream(t, all[begin:end])
		for range 2 {
			back, speed := random.IntN(7*second), time.Duration(100)
			if back < 5*second && random.IntN(2) == 0 {
				speed = 1
			}
			from := end - max(back, 10)*PacketSize
			end += (second + random.IntN(3*second)) * PacketSize
			s.Connect()
			s.send(all[from:end], speed)
		}
		s.check("a replay", 0, all[begin:end])
	}
	s := newSplicedStream(t, all)
	s.Connect()
	s.send(all, 1)
	s.check("a file that starts again in real time", 1, all, all)
	s = newSplicedStream(t, all[:4*secondSize])
	s.Switch()
	s.send(all, 1)
	s.check("a backup that is four seconds behind", 1, all[:4*secondSize], all)
	s = newSplicedStream(t, all[:3*secondSize])
	s.Connect()
	s.send(all[6*secondSize:7*secondSize], 1)
	s.Connect()
	s.send(all[5*secondSize:], 100)
	s.check("a replay that starts in an earlier outage", 1, all[:3*secondSize], all[6*secondSize:])
}

func TestSplicerIsBounded(t *testing.T) {
	all := generateTS(1, 0, 200)
	s := newSplicedStream(t, all)
	s.Connect()
	s.send(all[70*secondSize:199*secondSize], 1000)
	if n := len(s.pids.all[1].starts); n > maxPESHistory || len(s.replay.held) > maxHeldReplay+PacketSize {
		t.Errorf("%d PES packets are remembered, and %d bytes held", n, len(s.replay.held))
	}
}

// FuzzSplicer splices connections whose packets start with arbitrary bytes.
func FuzzSplicer(f *testing.F) {
	ts := generateTS(1, 0, 1)
	f.Add(ts[:20*PacketSize], ts[6*PacketSize:30*PacketSize])
	f.Add(programLayout{0x20, 0x21, 0x22, 0}.apply(ts[:4*PacketSize]),
		programLayout{0x21, 0x22, 0x23, 0x20}.apply(ts[:4*PacketSize]))
	f.Add(ts[:3*PacketSize+5], []byte{SyncByte, 0x41, 0, 0x30, 255, PacketSize: 0})
	f.Fuzz(func(t *testing.T, first, second []byte) {
		s := &splicedStream{t: t}
		for _, ts := range [][]byte{first, second, first} {
			s.Connect()
			s.send(ts, 1)
		}
	})
}
