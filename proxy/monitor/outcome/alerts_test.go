package outcome

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

func alertsOf(r *Recorder) (text string) {
	for _, a := range r.ViewerAlerts(func(stream string) bool { return stream == "/known" }) {
		text += fmt.Sprintf("%s %q %s\n", a.Kind, a.Path, a.Message)
	}
	return text
}

func serve(r *Recorder, path string, n int) {
	for range n {
		r.Add(response(path, 200))
	}
}

// Each second of traffic is repeated for ten minutes. Its one alert comes within 20 s, which leaves 5 s for the event,
// stays without a gap, and clears within 25 s.
func TestViewerAlerts(t *testing.T) {
	f := func(name, want string, second func(r *Recorder, i int)) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRecorder()
				for i := range 600 {
					second(r, i)
					<-time.After(time.Second)
					got := alertsOf(r)
					isRight := strings.HasPrefix(got, want) && strings.Count(got, "\n") == min(len(want), 1)
					if !isRight && (i >= 19 || got != "") {
						t.Fatalf("after %d s: %q, want %q", i+1, got, want)
					}
				}
				<-time.After(24 * time.Second)
				if got := alertsOf(r); got != "" || r.symptoms.isWatching.Load() {
					t.Errorf("afterward: %q, and %d streams are watched", got, len(r.symptoms.streams))
				}
			})
		})
	}
	const badGateway = `viewers fail: the origin responds with status 502 (o:80); check`
	f("one viewer of a small stream", `viewers_failing "/live" `+badGateway, func(r *Recorder, i int) {
		serve(r, "/busy/1.ts", 100)
		if i%6 == 0 {
			r.Add(response("/live/i.m3u8", 502))
		}
	})
	f("each title fails once", `viewers_failing "" `+badGateway, func(r *Recorder, i int) {
		r.Add(response(fmt.Sprintf("/%d/i.m3u8", i), 502))
	})
	for _, status := range []int{403, 404} {
		want := fmt.Sprint(`viewers_failing "/live" viewers fail: the origin responds with status `, status)
		f("no segments", want, func(r *Recorder, _ int) {
			serve(r, "/live/i.m3u8", 1)
			r.Add(response("/live/1.ts", status))
		})
	}
	limit := errors.New("-a.limit")
	f("full", `viewers_limited "/live" viewers are refused at a limit: -a.limit;`, func(r *Recorder, _ int) {
		serve(r, "/live/1.ts", 100)
		r.Add(refusal("/live/i.m3u8", 2, proxy.Full, limit))
	})
	f("a crowd at a rate limit", `viewers_limited "/live"`, func(r *Recorder, i int) {
		r.Add(refusal("/live/i.m3u8", i, proxy.TooFast, limit))
	})
	f("one client at its limit", "", func(r *Recorder, _ int) { r.Add(refusal("/live/a", 2, proxy.TooMany, limit)) })
	f("the stream has its own alert", "", func(r *Recorder, _ int) { r.Add(response("/known/i.m3u8", 502)) })
	f("rare failures", "", func(r *Recorder, _ int) {
		r.Add(response("/live/1.ts", 502))
		serve(r, "/live/1.ts", 100)
	})
	f("segments are requested too early", "", func(r *Recorder, i int) {
		serve(r, "/live/i.mpd", 1)
		r.Add(response("/live/1.m4s", 404))
		serve(r, "/live/1.m4s", i%10/9)
	})
	f("scanners, wrong passwords and waiting players", "", func(r *Recorder, i int) {
		serve(r, "/event/index.html", 1)
		scan := response(fmt.Sprintf("/event/%d.ts", i), 404)
		scan.Viewer.Addr = proxytest.Addr(2)
		r.Add(scan)
		r.Add(response("/event/i.m3u8", 404))
		r.Add(refusal("/live/a", i, proxy.Unauthorized, nil))
		r.Add(refusal("/live/a", i, proxy.Full, GuessError("unknown names")))
	})
	f("a peer", "", func(r *Recorder, _ int) {
		rec := response("/live/i.m3u8", 502)
		rec.Viewer.Peer = true
		r.Add(rec)
	})
}

// One patient viewer raises the alert before its request times out, also while it waits for a prefetch.
func TestStalledRequestRaisesAnAlert(t *testing.T) {
	f := func(wait func(*Trace), want bool) {
		synctest.Test(t, func(t *testing.T) {
			r, rec, got := newRecorder(), response("/live/1.ts", 200), ""
			r.Begin(rec)
			wait(rec.Trace)
			for range 4 {
				<-time.After(5 * time.Second)
				got = alertsOf(r)
			}
			r.Add(rec)
			if strings.Contains(got, "does not deliver in time (o:80)") != want || len(r.open.viewers) > 0 {
				t.Errorf("%q, with %d open requests; want an alert: %v", got, len(r.open.viewers), want)
			}
		})
	}
	f(func(t *Trace) { t.BeginAttempt("o:80", false) }, true)
	f(func(t *Trace) { t.AwaitBody(time.Now()) }, true)
	f(func(t *Trace) {
		prefetch := new(Trace)
		prefetch.BeginAttempt("o:80", false)
		t.Join(prefetch)
	}, true)
	f(func(t *Trace) { // a stale copy goes to a slow client
		t.BeginAttempt("o:80", false)
		t.AwaitBody(time.Time{})
	}, false)
}

// A page that is merely slow raises no alert, and one that would have timed out does.
func TestOverdueRequestsRaiseAnAlertAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecorder()
		var traces []*Trace
		for client := range 10 {
			rec := NewRecord(proxytest.NewViewer("http", "/api/poll", 1+client))
			rec.Trace = new(Trace)
			r.Begin(&rec)
			rec.Trace.BeginAttempt("o:80", false)
			traces = append(traces, rec.Trace)
		}
		<-time.After(10 * time.Second)
		if got := alertsOf(r); got != "" {
			t.Errorf("before the timeout: %q", got)
		}
		for _, trace := range traces {
			trace.MarkOverdue()
		}
		alertsOf(r)
		<-time.After(settleDelay) // as after a failure
		if got := alertsOf(r); !strings.Contains(got, "does not deliver in time (o:80)") {
			t.Errorf("after the timeout: %q", got)
		}
	})
}

func TestWatchedStreamsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecorder()
		for i := range 10 * maxWatched {
			r.Add(refusal(fmt.Sprintf("/%d/a", i), i, proxy.Full, fmt.Errorf("cause %d", i)))
		}
		for i := range 2 * maxWatched {
			r.Add(response(fmt.Sprintf("/%d/1.ts", i), 404))
		}
		if n := len(r.symptoms.starving); n != maxWatched {
			t.Errorf("%d streams without media", n)
		}
		count := r.symptoms.streams[wholeEdge].window.current(time.Now()).failures[limited]
		if len(r.symptoms.streams) != maxWatched || len(count.causes) != maxCauses || count.total != 10*maxWatched {
			t.Errorf("%d streams, %d causes, %d failures", len(r.symptoms.streams), len(count.causes), count.total)
		}
	})
}

func TestUntrustedProxy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecorder()
		f := func(from string, clients, want int) {
			t.Helper()
			for i := range 10 * clients {
				r.NoteUntrustedProxy(netip.MustParseAddr(from), proxytest.Addr(i%clients).Addr())
			}
			if got := r.BalancerAlerts(); len(got) != want {
				t.Errorf("after %s: %v, want %d alerts", from, got, want)
			}
		}
		f("203.0.113.1", 10, 0)
		f("10.0.0.0", 2, 0)
		for i := range 2 * maxBalancers {
			f(fmt.Sprint("10.0.0.", i), 10, min(i+1, maxBalancers))
		}
		<-time.After(balancerTTL + time.Second)
		f("10.0.0.1", 0, 0)
	})
}

func TestSlowDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m DiskMeter
		f := func(n int, each time.Duration, want string) {
			t.Helper()
			for range n {
				began := m.Begin()
				<-time.After(each)
				m.End(began)
			}
			if got := m.Problem("reads"); got != want {
				t.Errorf("%q, want %q", got, want)
			}
		}
		f(2, 2*time.Second, "")
		f(1, time.Second, "3 of 3 reads in the last 25s took from 500ms to 2s")
		f(100, 10*time.Millisecond, "")
		<-time.After(time.Hour)
		m.Begin()
		f(0, 0, "")
		<-time.After(hangDelay)
		f(0, 0, "reads have hung for 10s")
	})
}
