package srtconn

import (
	"cmp"
	"context"
	"encoding/binary"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/proxytest"
)

const (
	ms = time.Millisecond
	// packetInterval is that of a stream of 4 Mbit/s.
	packetInterval = 2632 * time.Microsecond
	warmUp         = time.Second
)

// An impairment is what a link does to a stream of 4 Mbit/s after the warm-up.
type impairment struct {
	rtt, latency time.Duration // the default latency is four round trips, and at least 120 ms
	loss         float64       // in both directions
	outage       time.Duration // every 4 s
	jitter       time.Duration // the longest of the link's pauses, which come five times a second
	reordering   time.Duration // how much slower 30% of the data packets are
	capacity     float64       // of a bottleneck with a queue of 50 ms, relative to the stream's rate

	hasKeyframes bool // each frame is written at once, and one in 50 has eight times the size
	isOldSender  bool // the reference answers every loss report
	reportsOnce  bool // the reference does not repeat loss reports
}

// A trial sends a numbered stream over an impaired link.
type trial struct {
	impairment
	seed     uint64
	duration time.Duration

	began            time.Time
	idleAt           time.Time         // when the bottleneck's queue is empty
	copies           map[uint32]uint64 // by the number in the payload
	written, arrived int
}

// An outcome has percentages of the stream.
type outcome struct{ lost, resent float64 }

// random returns numbers that depend only on the seed and the key, and not on the order in which goroutines run.
func (r *trial) random(key ...uint64) *rand.Rand {
	var seed [32]byte
	for i, k := range append(key, r.seed) {
		binary.BigEndian.PutUint64(seed[8*i:], k)
	}
	return rand.New(rand.NewChaCha8(seed))
}

// shape implements link.shape. The fate of a data packet depends on its number and on how often it has been sent, so
// that all transports meet the same losses.
func (r *trial) shape(b []byte, isForward bool) (f fate) {
	now, chance := time.Now(), (*rand.Rand)(nil)
	if n := word(b, 4); isData(b) {
		r.copies[n]++
		chance = r.random(uint64(n), r.copies[n])
	} else {
		chance = r.random(uint64(word(b, 0)), uint64(now.Sub(r.began)))
	}
	elapsed := now.Sub(r.began) - warmUp
	if elapsed < 0 {
		return f
	}
	if elapsed%(4*time.Second) < r.outage {
		return fate{isLost: true}
	}
	if r.capacity > 0 && isForward {
		f.queued = max(r.idleAt.Sub(now), 0)
		if f.queued > 50*ms {
			return fate{isLost: true}
		}
		f.queued += time.Duration(float64(packetInterval) * float64(len(b)+28) / 1360 / r.capacity)
		r.idleAt = now.Add(f.queued)
	}
	if r.jitter > 0 {
		const period = 200 * ms
		share := r.random(uint64(elapsed / period)).Float64()
		f.queued = max(f.queued, time.Duration(share*float64(r.jitter))-elapsed%period)
	}
	f.isLost = chance.Float64() < r.loss
	if isData(b) && chance.Float64() < 0.3 {
		f.detour = r.reordering
	}
	return f
}

// stream writes payloads that begin with their number. It goes on beyond the duration, so that the last ones that count
// are followed by others.
func (r *trial) stream(write func(payload []byte)) {
	for n := 0; time.Since(r.began) < warmUp+r.duration+r.latency+500*ms; n++ {
		payload := make([]byte, maxPayload)
		binary.BigEndian.PutUint32(payload, uint32(n))
		due := time.Duration(n) * packetInterval
		if r.hasKeyframes {
			const gop, size = 2 * time.Second, 2 * time.Second / 57
			due = due.Truncate(gop) + max(due%gop/size-7, 0)*frameInterval
		}
		time.Sleep(time.Until(r.began.Add(due)))
		write(payload)
		r.written += r.weight(uint32(n))
	}
}

// weight returns 1 for a payload that counts.
func (r *trial) weight(n uint32) int {
	if due := time.Duration(n) * packetInterval; due < warmUp || due >= warmUp+r.duration {
		return 0
	}
	return 1
}

// run uses the reference for the sides that are not ours.
func (r trial) run(t *testing.T, isOurSender, isOurReceiver bool) (o outcome) {
	synctest.Test(t, func(t *testing.T) {
		r.latency = cmp.Or(r.latency, max(120*ms, 4*r.rtt))
		r.copies = map[uint32]uint64{}
		l := newLink(r.rtt+634*time.Microsecond, 0) // so that no packet arrives at the instant of a tick
		from, to := l.connect(t, setup{Config: Config{Latency: r.latency, WriteTimeout: time.Minute}})
		r.began = time.Now()
		l.setShape(func(b []byte, s *linkSocket) fate { return r.shape(b, s == from.socket) })
		count := func(payload []byte) { r.arrived += r.weight(word(payload, 0)) }
		write := func(payload []byte) { proxytest.Must(t, from.Send(t.Context(), payload)) }
		edit(from, func() {
			from.peer.repeatsNAKs = !r.reportsOnce
			if !isOurSender {
				s := &referenceSender{Conn: from, answersEveryNAK: r.isOldSender, resentAt: map[int]time.Time{}}
				from.half, write = s, s.write
			}
		})
		stop := func() {}
		if isOurReceiver {
			stop = proxytest.Go(t, func(ctx context.Context) {
				for b := make([]byte, maxPayload); ctx.Err() == nil; {
					if n, _ := to.Receive(ctx, b); n > 0 {
						count(b)
					}
				}
			})
		} else {
			edit(to, func() {
				to.half = &referenceReceiver{receiver: newReceiver(to), reportOnce: r.reportsOnce, deliver: count}
			})
		}
		r.stream(write)
		stop()
		to.Close()
		from.Close()
		for n, copies := range r.copies {
			o.resent += float64(r.weight(n)) * float64(copies-1) * 100 / float64(r.written)
		}
		o.lost = 100 * float64(r.written-r.arrived) / float64(r.written)
	})
	return o
}

// TestRecovery compares both halves with the reference on the same links.
func TestRecovery(t *testing.T) {
	for name, link := range map[string]impairment{
		"near, 20% loss":     {rtt: 25 * ms, loss: 0.2},
		"jitter, 20% loss":   {rtt: 100 * ms, loss: 0.2, jitter: 80 * ms},
		"2% loss":            {rtt: 100 * ms, loss: 0.02},
		"20% loss":           {rtt: 100 * ms, loss: 0.2},
		"far, 10% loss":      {rtt: 300 * ms, loss: 0.1},
		"outages":            {rtt: 100 * ms, latency: time.Second, outage: 500 * ms},
		"reordering":         {rtt: 100 * ms, latency: 2 * time.Second, reordering: 80 * ms},
		"narrow":             {rtt: 100 * ms, capacity: 1.1},
		"narrow, 10% loss":   {rtt: 100 * ms, latency: 600 * ms, capacity: 1.15, loss: 0.1},
		"narrow, old sender": {rtt: 100 * ms, latency: 600 * ms, capacity: 1.25, loss: 0.07, isOldSender: true},
		"narrow, outages":    {rtt: 100 * ms, latency: time.Second, capacity: 1.25, outage: 200 * ms},
		"narrow, keyframes":  {rtt: 100 * ms, latency: time.Second, capacity: 1.25, hasKeyframes: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := trial{impairment: link, seed: 1, duration: 4 * time.Second}
			want := r.run(t, false, false)
			ours := map[string]outcome{"receiver": r.run(t, false, true), "sender": r.run(t, true, false)}
			for side, got := range ours {
				if got.lost > want.lost+0.05 || got.resent > 1.2*want.resent+1 {
					t.Errorf("our %s has %+.2v, and the reference %+.2v", side, got, want)
				}
			}
		})
	}
}

// Late copies must not displace more than what the link cannot carry anyway.
func TestLinkSlowerThanTheStream(t *testing.T) {
	r := trial{impairment: impairment{rtt: 100 * ms, capacity: 0.9}, seed: 1, duration: 4 * time.Second}
	for _, got := range []outcome{r.run(t, false, true), r.run(t, true, false)} {
		if got.lost > 10.5 || got.resent > 60 {
			t.Errorf("%+v", got)
		}
	}
}

func TestReorderingIsLearned(t *testing.T) {
	r := trial{impairment: impairment{rtt: 100 * ms, reordering: 10 * ms}, duration: 2 * time.Second}
	if got := r.run(t, false, true); got.lost > 0 || got.resent > 1 {
		t.Errorf("%+v", got)
	}
}

func TestPeerThatReportsEachLossOnce(t *testing.T) {
	link := impairment{rtt: 100 * ms, latency: 600 * ms, loss: 0.05, reportsOnce: true}
	if got := (trial{impairment: link, duration: 6 * time.Second}).run(t, true, false); got.lost > 0 || got.resent > 25 {
		t.Errorf("%+v", got)
	}
}

func TestEarlyLossIsRepairedWithoutReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, packets := newLink(80*ms, 0), 0
		from, to := l.connect(t, setup{Config: Config{Latency: 400 * ms}})
		l.set(0, func(b []byte) bool {
			const nak = 0x8003 << 16
			if !isData(b) {
				return word(b, 0) != nak
			}
			packets++
			return packets != 3
		})
		transfer(t, from, to, 20, frameInterval)
	})
}
