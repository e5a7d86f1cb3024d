package timeshift

import (
	"bytes"
	"context"
	"encoding/binary"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
)

var eitPacket = append([]byte{0x47, 0x40, 0x12, 0x10}, make([]byte, tsrtp.PacketSize-4)...)

// cutTransport returns the segments of a stream whose packets arrive at their PCRs. pause is added to those from the
// given offset on.
func cutTransport(ts []byte, offset int, pause time.Duration) (all []*transportSegment) {
	c := transportCutter{emit: func(s *transportSegment) { all = append(all, s) }}
	var at time.Duration
	for i := 0; i+tsrtp.PacketSize <= len(ts); i += tsrtp.PacketSize {
		p := ts[i:][:tsrtp.PacketSize]
		if pcr, ok := tsrtp.PCR(p); ok {
			at = pcr
		}
		sent := at
		if i >= offset {
			sent += pause
		}
		pkt := livetest.RTPPacket(33, i, p)
		binary.BigEndian.PutUint32(pkt[4:], tsrtp.Ticks(sent))
		c.write(pkt)
		c.flush(time.Unix(1000, 0).Add(sent))
	}
	return all
}

func TestTransportSegments(t *testing.T) {
	clip := livetest.Clip(t)
	if all := cutTransport(clip, 0, 0); all != nil {
		t.Errorf("%d segments of a stream that has only video and audio", len(all))
	}
	ts := slices.Concat(eitPacket, clip)
	all := cutTransport(ts, 0, 0)
	var joined []byte
	for i, s := range all {
		const tables = 2 * tsrtp.PacketSize
		if tsrtp.PID(s.ts) != 0 || !rtp.MP2T.IsKey(s.ts[tables:][:tsrtp.PacketSize]) || !s.IsKey {
			t.Errorf("segment %d does not start with the tables and a keyframe", i)
		}
		if i > 0 && !s.Zero.Add(s.Start).Equal(all[i-1].Zero.Add(all[i-1].Start+all[i-1].Duration)) {
			t.Errorf("segment %d does not follow the one before", i)
		}
		joined = append(joined, s.ts[tables:]...)
	}
	if len(all) != 7 || !bytes.Contains(clip, joined) {
		t.Errorf("%d segments with %d bytes are not the stream's first seven GOPs", len(all), len(joined))
	}

	all = cutTransport(ts, len(ts)/2/tsrtp.PacketSize*tsrtp.PacketSize+50*tsrtp.PacketSize, time.Minute)
	first, last := all[0], all[len(all)-1]
	isLong := func(s *transportSegment) bool { return s.Duration > 2*time.Second || !s.IsKey }
	if last.Discontinuity != first.Discontinuity+1 || last.Start-first.Start < time.Minute ||
		slices.ContainsFunc(all, isLong) {
		t.Errorf("an outage is no gap: %+v", last.Input)
	}
}

func TestTransportClockFollowsAnOutage(t *testing.T) {
	// late returns the error of the last segment's time, given how late each second of a stream arrives.
	late := func(delays ...time.Duration) (offBy time.Duration, runs int64) {
		var now time.Time
		c := transportCutter{ts: eitPacket, emit: func(s *transportSegment) {
			offBy, runs = now.Sub(s.Zero.Add(s.Start+s.Duration)).Round(time.Second), s.Discontinuity
		}}
		for i, delay := range delays {
			c.at = time.Duration(i) * time.Second
			c.complete = []*transportSegment{{Input: Input{Start: c.at - time.Second, Duration: time.Second}}}
			now = time.Unix(1000, 0).Add(c.at + delay*time.Second)
			c.flush(now)
		}
		return offBy, runs
	}
	if offBy, runs := late(0, 0, 4, 4, 4, 4); offBy != 0 || runs != 1 {
		t.Errorf("after an outage: off by %v, with %d new runs", offBy, runs)
	}
	if offBy, runs := late(0, 0, 3, 2, 1, 0, 0); offBy != 0 || runs != 0 {
		t.Errorf("after a stall and a burst: off by %v, with %d new runs", offBy, runs)
	}
}

// transportFeed returns a registry whose /tv has a GOP with an EIT each second, in two packets.
func transportFeed(t *testing.T, packets int) *live.Registry {
	gop := slices.Concat(eitPacket, cutTransport(slices.Concat(eitPacket, livetest.Clip(t)), 0, 0)[0].ts)
	feeds := livetest.NewRegistry(t, live.RegistryConfig{Pull: func(ctx context.Context, f *live.Feed) error {
		to := f.Attach(tsrtp.Description())
		to.Begin(f.SDP, time.Now())
		f.MarkUp(live.Origin{Name: "tuner"})
		defer f.Hold()()
		for n := 0; n < packets && ctx.Err() == nil; n++ {
			pkt := livetest.RTPPacket(33, n, gop[n%2*4*tsrtp.PacketSize:][:4*tsrtp.PacketSize])
			binary.BigEndian.PutUint32(pkt[4:], uint32(n*tsrtp.ClockRate/2))
			to.Packet(0, pkt, time.Now())
			proxy.Sleep(ctx, time.Second/2)
		}
		return nil
	}}, livetest.NoBatch)
	_, err := feeds.Open(t.Context(), live.StreamKey{Path: "/tv"})
	proxytest.Must(t, err)
	return feeds
}

func TestTransportQueueIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		feeds, began := transportFeed(t, 1000), time.Now()
		a := startArchive(t, time.Hour, Config{Dir: t.TempDir()}, func(a *Archive) {
			a.disk.write = func(f *os.File, b []byte) (int, error) {
				proxy.Sleep(t.Context(), time.Until(began.Add(100*time.Second)))
				return f.Write(b)
			}
		})
		proxytest.Go(t, func(ctx context.Context) { a.RecordTransport(ctx, feeds) })
		proxy.Sleep(t.Context(), 110500*time.Millisecond)
		r := a.mustWindow("/tv").Ranges()
		if len(r) != 2 || r[0].End.Sub(r[0].Start) != (maxTransportQueue+1)*time.Second {
			t.Errorf("ranges %v", r)
		}
	})
}

func TestTransportSurvivesAnUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		feeds, dir := transportFeed(t, 1000), t.TempDir()
		old := startArchive(t, time.Hour, Config{Dir: dir})
		proxytest.Go(t, func(ctx context.Context) { old.RecordTransport(ctx, feeds) })
		proxy.Sleep(t.Context(), 10050*time.Millisecond)
		old.Yield()
		a := startArchive(t, time.Hour, Config{Dir: dir, IsSuccessor: true})
		proxytest.Go(t, func(ctx context.Context) { a.RecordTransport(ctx, feeds) })
		proxy.Sleep(t.Context(), 10500*time.Millisecond)
		all, err := a.mustWindow("/tv").Segments(t.Context(), TransportRendition, Range{})
		if r := a.mustWindow("/tv").Ranges(); err != nil || len(r) != 1 || len(all) != 20 {
			t.Errorf("%d segments in %v, error %v", len(all), r, err)
		}
	})
}

func TestTransportKeepsTheLastGOP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		feeds, a := transportFeed(t, 6), startArchive(t, time.Hour, Config{Dir: t.TempDir()})
		proxytest.Go(t, func(ctx context.Context) { a.RecordTransport(ctx, feeds) })
		proxy.Sleep(t.Context(), 10*time.Second)
		if all, err := a.mustWindow("/tv").Segments(t.Context(), TransportRendition, Range{}); len(all) != 3 {
			t.Errorf("%d segments, error %v", len(all), err)
		}
	})
}

func FuzzTransportCutter(f *testing.F) {
	f.Add(slices.Concat(eitPacket, livetest.Clip(f)[:20*tsrtp.PacketSize]), 1000, int64(time.Minute))
	f.Fuzz(func(t *testing.T, ts []byte, offset int, pause int64) {
		for _, s := range cutTransport(ts, offset, time.Duration(pause)) {
			if s.Duration <= 0 || len(s.ts)%tsrtp.PacketSize != 0 {
				t.Errorf("a segment of %v has %d bytes", s.Duration, len(s.ts))
			}
		}
	})
}
