package admission

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// advanceSeconds advances the synctest clock by n seconds, and samples bandwidth after each.
func (g *Gate) advanceSeconds(n int) {
	for range n {
		time.Sleep(time.Second)
		g.slots.sample(time.Now())
	}
}

// A fast download that has finished neither reserves bandwidth nor counts as measured egress.
func TestFinishedDownloadsReserveNoBandwidth(t *testing.T) {
	f := func(path string, viewers int) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			g := newTestGate(t, "-admission.bandwidth=10Mbit/s")
			for n := range viewers {
				ticket, err := g.Admit(t.Context(), proxytest.NewViewer("http", path, n))
				if err != nil {
					t.Fatal(err)
				}
				ticket.Sent(30e6)
				ticket.Close()
			}
			for second := range 29 {
				if s := g.slots.status(); s.Needed != 0 || s.Sent != 0 || s.Viewers != viewers {
					t.Errorf("%d of %s after %d s: %d reserved, %d sent, %d viewers", viewers, path, second, s.Needed,
						s.Sent, s.Viewers)
				}
				g.advanceSeconds(1)
			}
			if _, err := g.Admit(t.Context(), proxytest.NewViewer("rtsp", "/cam", 99)); err != nil {
				t.Errorf("%d of %s: the next one over RTSP: %v", viewers, path, err)
			}
		})
	}
	for _, path := range []string{"/big.bin", "/movie", "/movie.mp4", "/", "/player.js"} {
		f(path, 1)
		f(path, 4)
	}
}

// An open download reserves Pace or Assume, at most a quarter of the limit, and less if it is measured to be slower.
func TestDownloadReservation(t *testing.T) {
	f := func(path string, perSecond int, begins, settles proxy.BitRate, flags ...string) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			g := newTestGate(t, flags...)
			ticket, err := g.Admit(t.Context(), proxytest.NewViewer("http", path, 1))
			if err != nil {
				t.Fatal(err)
			}
			if s := g.slots.status(); s.Needed != begins {
				t.Errorf("%s, %v begins: %d reserved, want %d", path, flags, s.Needed, begins)
			}
			for range 12 {
				ticket.Sent(perSecond)
				g.advanceSeconds(1)
			}
			if s := g.slots.status(); s.Needed != settles || s.Sent != 0 {
				t.Errorf("%s, %v lasts: %d reserved, want %d; %d sent", path, flags, s.Needed, settles, s.Sent)
			}
			ticket.Close()
			if s := g.slots.status(); s.Needed != 0 {
				t.Errorf("%s, %v is over: %d reserved", path, flags, s.Needed)
			}
		})
	}
	for _, path := range []string{"/movie.mp4", "/big.bin"} {
		f(path, 10e6, 2*mbit, 2*mbit, "-admission.bandwidth=10Mbit/s")
		f(path, 10e6, mbit, mbit, "-admission.bandwidth=4Mbit/s")
		f(path, 10e6, 5*mbit, 5*mbit, "-admission.bandwidth=100Mbit/s", "-admission.download-rate=5Mbit/s")
		f(path, 10e6, 2500e3, 2500e3, "-admission.bandwidth=10Mbit/s", "-admission.download-rate=5Mbit/s")
		f(path, 16e3, 2*mbit, 128e3, "-admission.bandwidth=10Mbit/s") // a radio stream
		f(path, 10e6, 2*mbit, 2*mbit)
	}
}

// A viewer's next download gets the full reservation again, and is admitted even if the bandwidth is used up.
func TestNextDownloadResetsReservation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTestGate(t, "-admission.bandwidth=10Mbit/s")
		v := proxytest.NewViewer("http", "/big.bin", 1)
		ticket, err := g.Admit(t.Context(), v)
		if err != nil {
			t.Fatal(err)
		}
		for range 12 {
			ticket.Sent(1e3)
			g.advanceSeconds(1)
		}
		ticket.Close()
		for n := range 5 {
			if _, err := g.Admit(t.Context(), proxytest.NewViewer("http", fmt.Sprintf("/cam%d/index.m3u8", n),
				2)); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := g.Admit(t.Context(), v); err != nil {
			t.Error(err)
		}
		if s := g.slots.status(); s.Needed != 12*mbit {
			t.Errorf("%d reserved, want 12 Mbit/s", s.Needed)
		}
	})
}

// A playlist request after a page load turns the download slot into a stream slot, if there is enough bandwidth. The
// bytes of the page do not count toward the stream's bitrate.
func TestPlaylistPromotesDownloadSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTestGate(t, "-admission.bandwidth=5Mbit/s", "-admission.default-bitrate=1Mbit/s")
		ask := func(path string, n, bytes int, want proxy.Reason) {
			t.Helper()
			ticket, err := g.Admit(t.Context(), proxytest.NewViewer("http", path, n))
			if proxytest.ReasonOf(err) != want {
				t.Fatalf("%s: %v, want %q", path, err, want)
			}
			if err == nil {
				ticket.Sent(bytes)
				ticket.Close()
			}
		}
		needed := func(want proxy.BitRate, viewers int) {
			t.Helper()
			if s := g.slots.status(); s.Needed != want || s.Viewers != viewers {
				t.Errorf("%d reserved by %d, want %d by %d", s.Needed, s.Viewers, want, viewers)
			}
		}
		ask("/cam/", 1, 100e6, "")
		needed(0, 1)
		ask("/cam/index.m3u8", 1, 0, "")
		needed(mbit, 1)
		ask("/cam/1", 1, 2500e3, "") // now counts as stream data, whatever its name
		g.advanceSeconds(10)
		if s := g.slots.status(); s.Needed != 2*mbit {
			t.Errorf("%d reserved after ten seconds, want what the stream took, 2 Mbit/s", s.Needed)
		}
		ask("/other/", 2, 1000, "")
		for n := range 2 {
			ask(fmt.Sprintf("/cam%d/index.m3u8", n), 3, 0, "")
		}
		ask("/third/index.m3u8", 3, 0, "")
		ask("/other/index.m3u8", 2, 0, proxy.NoBandwidth)
		ask("/other/player.js", 2, 0, "") // still a download, which the existing slot allows
		g.advanceSeconds(31)
		needed(0, 0)
		ask("/other/index.m3u8", 2, 0, "")
	})
}

func TestOnlyMediaHasAnAudience(t *testing.T) {
	for path, want := range map[string]int{
		"/livez": 0, "/favicon.ico": 0, "/js/player.js": 0, "/movie.mp4": 1, "/news/index.m3u8": 1, "/news/1.ts": 1,
	} {
		g := newTestGate(t)
		ticket, err := g.Admit(t.Context(), proxytest.NewViewer("http", path, 0))
		proxytest.Must(t, err)
		ticket.Close()
		if got := g.Audiences(); len(got) != want {
			t.Errorf("%s: audiences %v, want %d", path, got, want)
		}
	}
}
