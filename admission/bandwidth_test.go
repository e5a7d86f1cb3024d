package admission

import (
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

const mbit = proxy.BitRate(1e6)

func TestDeclaredBandwidth(t *testing.T) {
	g := newTestGate(t, "-admission.bandwidth=10Mbit/s", "-admission.default-bitrate=200kbit/s")
	take := func(rate proxy.BitRate, want proxy.Reason) proxy.Ticket {
		t.Helper()
		ticket, err := g.Admit(t.Context(), proxytest.NewViewer("rtsp", "/a", 1))
		if err == nil {
			if err = ticket.Declare(rate); err != nil {
				ticket.Close()
			}
		}
		if proxytest.ReasonOf(err) != want {
			t.Fatalf("%v, want %q", err, want)
		}
		return ticket
	}
	first := take(4*mbit, "") // plus 10% overhead
	take(4*mbit, "")
	take(4*mbit, proxy.NoBandwidth)
	if s := g.slots.status(); s.Needed != 8800000 || s.Viewers != 2 {
		t.Errorf("%+v", s)
	}
	take(mbit, "")
	first.Close()
	take(4*mbit, "")
	take(mbit, proxy.NoBandwidth)
	take(0, proxy.NoBandwidth) // unknown bitrate: the estimate does not fit
}

// Viewers of a stream with an unknown bitrate each reserve Options.DefaultBitrate.
func TestAssumedBandwidth(t *testing.T) {
	for _, protocol := range []string{"rtsp", "http"} {
		g := newTestGate(t, "-admission.bandwidth=10Mbit/s", "-admission.default-bitrate=2Mbit/s")
		in := 0
		for n := range 20 {
			ticket, err := g.Admit(t.Context(), proxytest.NewViewer(protocol, "/a/index.m3u8", n))
			if err == nil && (protocol == "http" || ticket.Declare(0) == nil) {
				in++
			}
		}
		if in != 5 {
			t.Errorf("%s: %d admitted, want 5", protocol, in)
		}
	}
}

// Once the multivariant playlist has been parsed, the viewer's next request reserves the declared bitrate.
func TestPlaylistBandwidth(t *testing.T) {
	g := newTestGate(t)
	ask := func(path string, want proxy.BitRate) {
		t.Helper()
		if _, err := g.Admit(t.Context(), proxytest.NewViewer("http", path, 1)); err != nil {
			t.Fatal(err)
		}
		if s := g.slots.status(); s.Needed != want {
			t.Errorf("after %s: %d reserved, want %d", path, s.Needed, want)
		}
	}
	ask("/movie/main.m3u8", g.o.DefaultBitrate)
	g.streams.Add("/movie/main.m3u8", []byte("#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=5000000\nhigh/index.m3u8\n"))
	ask("/movie/high/index.m3u8", 5500000)
	ask("/movie/high/1.ts", 5500000)
}

func TestBandwidthOfClasses(t *testing.T) {
	g := newTestGate(t, "-admission.bandwidth=10Mbit/s", "-admission.class=gold=100,bronze=50")
	v := proxytest.NewViewer("rtsp", "/a", 1)
	ticket, _ := g.Admit(t.Context(), v)
	if err := ticket.Declare(6 * mbit); proxytest.ReasonOf(err) != proxy.NoBandwidth {
		t.Errorf("bronze: %v", err)
	}
	v.Class = "gold"
	ticket, _ = g.Admit(t.Context(), v)
	if err := ticket.Declare(6 * mbit); err != nil {
		t.Errorf("gold: %v", err)
	}
}

// A viewer declares 1 Mbit/s but receives 8. After ten seconds, 8 Mbit/s are reserved for it and for the stream's next
// viewer.
func TestMeasuredBandwidth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTestGate(t, "-admission.bandwidth=20Mbit/s")
		ticket, err := g.Admit(t.Context(), proxytest.NewViewer("rtsp", "/a", 1))
		if err != nil || ticket.Declare(mbit) != nil {
			t.Fatal(err)
		}
		second := func(bytes int) {
			time.Sleep(time.Second)
			ticket.Sent(bytes)
			g.slots.sample(time.Now())
		}
		for range 9 {
			second(1e6)
		}
		if s := g.slots.status(); s.Needed != 1100000 {
			t.Errorf("after 9 s: %v reserved, want what was declared", s.Needed)
		}
		second(1e6)
		if s := g.slots.status(); s.Needed != 8*mbit {
			t.Errorf("after 10 s: %v reserved, want 8 Mbit/s", s.Needed)
		}
		for range 60 {
			second(0)
		}
		if s := g.slots.status(); s.Needed != 8*mbit || s.Sent > 1000 {
			t.Errorf("in a pause: %+v", s)
		}
		other, err := g.Admit(t.Context(), proxytest.NewViewer("rtsp", "/a", 2))
		if err != nil || other.Declare(0) != nil {
			t.Fatal(err)
		}
		if s := g.slots.status(); s.Needed != 16*mbit {
			t.Errorf("with another one: %v reserved, want 16 Mbit/s", s.Needed)
		}
		second(2e9) // would overflow an int64 if scaled to nanoseconds
		if s := g.slots.status(); s.Sent < 5e9 {
			t.Errorf("2 GB in a second: %v sent", s.Sent)
		}
		ticket.Close()
		other.Close()
		if s := g.slots.status(); s.Needed != 0 {
			t.Errorf("%v reserved without viewers", s.Needed)
		}
	})
}

// A six-second segment of 4 Mbit/s that is fetched in one second does not count as 24 Mbit/s.
func TestSegmentsAreMeasuredOverTheirLength(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTestGate(t)
		for i := range 120 {
			if i%6 == 0 {
				ticket, err := g.Admit(t.Context(), proxytest.NewViewer("http", "/a/x.ts", 1))
				if err != nil {
					t.Fatal(err)
				}
				ticket.Sent(3e6)
				ticket.Close()
			}
			time.Sleep(time.Second)
			g.slots.sample(time.Now())
		}
		if s := g.slots.status(); s.Needed < 4*mbit || s.Needed > 5*mbit {
			t.Errorf("%v reserved, want about 4 Mbit/s", s.Needed)
		}
	})
}

func TestMeterPercentile(t *testing.T) {
	var m bitrateMeter
	for i := range 100 {
		m.add(int64(i%30+1)*125000, false)
	}
	if r := m.rate(); r != 29*mbit {
		t.Errorf("of 1 to 30 Mbit/s: %v, want 29", r)
	}
}
