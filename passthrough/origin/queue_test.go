package origin

import (
	"context"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/policy/search"
	"weir/proxy/proxytest"
)

// A queueTest has origins that take as long as the query of a request says. Only 192.0.2.1 has /only.ts.
type queueTest struct {
	*testing.T
	sync.WaitGroup
	b    *Balancer
	opts proxy.FetchOptions // of the next requests
}

func testQueue(t *testing.T, name string, run func(*queueTest), origins ...string) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			var flags []string
			for _, o := range origins {
				flags = append(flags, "-origin", o)
			}
			q, l := &queueTest{T: t, b: balancer(t, flags...)}, proxytest.NewPipeListener()
			q.b.Dial = l.DialContext
			server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/only.ts" && r.Host != "192.0.2.1" {
					http.NotFound(w, r)
					return
				}
				d, _ := time.ParseDuration(r.URL.RawQuery)
				<-time.After(d)
			})}
			go server.Serve(l) //nolint:errcheck // it ends with Close
			defer server.Close()
			run(q)
			q.Wait()
			for _, o := range q.b.table.all() {
				o.closeIdle()
				if len(o.queue)+o.sessions+o.reserved > 0 {
					t.Errorf("%d queued, %d sessions and %d reservations remain", len(o.queue), o.sessions, o.reserved)
				}
			}
		})
	})
}

// viewer returns the context of a viewer that has played for the given time.
func (q *queueTest) viewer(played time.Duration) context.Context {
	since := time.Now().Add(-played)
	rec := outcome.Record{Viewer: &proxy.Viewer{}, Trace: new(outcome.Trace)}
	outcome.New(outcome.Config{
		PlayingSince: func(*proxy.Viewer) (time.Time, bool) { return since, played > 0 },
	}).Begin(&rec)
	return outcome.WithTrace(q.Context(), rec.Trace)
}

// start begins a request, which must end after the given milliseconds.
func (q *queueTest) start(ctx context.Context, target string, wantServed bool, millis int64) {
	opts := q.opts
	q.Go(func() {
		began := time.Now()
		res, err := q.b.Fetch(newRequest(q.T, "GET", target, nil).WithContext(ctx), opts)
		if err == nil {
			res.Body.Close()
		}
		isServed, took := err == nil && res.StatusCode == http.StatusOK, time.Since(began)
		if isServed != wantServed || took.Milliseconds() != millis {
			q.Errorf("%s: served %v after %v (%v), want %v after %d ms", target, isServed, took, err, wantServed, millis)
		}
	})
	synctest.Wait()
}

func TestOriginQueue(t *testing.T) {
	const limited, spare = "http://192.0.2.1#max=1", "http://192.0.2.2#backup"
	testQueue(t, "live fills go first, and then the earliest viewers", func(q *queueTest) {
		q.b.uplink.Streams.Add("/live/v.m3u8", []byte("#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXTINF:2,\n1.ts\n"))
		q.start(q.viewer(0), "/a.ts?100ms", true, 100)
		q.start(q.viewer(time.Minute), "/b.ts?100ms", true, 400)
		q.start(q.viewer(time.Hour), "/c.ts?100ms", true, 300)
		q.opts.Attempts = new(search.Attempts) // a fill
		q.start(q.viewer(0), "/live/1.ts?100ms", true, 200)
		q.opts.Attempts = nil
		q.start(q.viewer(0), "/d.ts", false, 0)
	}, limited)
	testQueue(t, "a queue that persists refuses newcomers", func(q *queueTest) {
		q.start(q.viewer(0), "/a.ts?900ms", true, 900)
		q.start(q.viewer(time.Hour), "/b.ts", true, 900)
		q.Wait()
		q.start(q.viewer(0), "/c.ts", false, 0)
		q.start(q.viewer(time.Hour), "/d.ts", true, 0)
		<-time.After(congestionTTL)
		q.start(q.viewer(0), "/e.ts", true, 0)
	}, limited)
	testQueue(t, "a short queue refuses no one", func(q *queueTest) {
		q.start(q.viewer(0), "/a.ts?100ms", true, 100)
		q.start(q.viewer(time.Hour), "/b.ts", true, 100)
		q.Wait()
		q.start(q.viewer(0), "/c.ts", true, 0)
	}, limited)
	testQueue(t, "it is bounded", func(q *queueTest) {
		q.start(q.viewer(0), "/a.ts?3s", true, 3000)
		for range maxQueued {
			q.start(q.viewer(time.Hour), "/b.ts", false, 2000)
		}
		q.start(q.viewer(time.Hour), "/c.ts", false, 0)
	}, limited)
	testQueue(t, "a viewer leaves", func(q *queueTest) {
		ctx, cancel := context.WithCancel(q.viewer(time.Hour))
		q.start(q.viewer(0), "/a.ts?100ms", true, 100)
		q.start(ctx, "/b.ts", false, 0)
		q.start(q.viewer(time.Minute), "/c.ts", true, 100)
		cancel()
	}, limited)
	testQueue(t, "another origin has room", func(q *queueTest) {
		q.start(q.viewer(0), "/a.ts?100ms", true, 100)
		q.start(q.viewer(time.Hour), "/b.ts", true, 0)
		q.start(q.viewer(0), "/c.ts", true, 0)
	}, limited, spare)
	testQueue(t, "the origin with room lacks the file", func(q *queueTest) {
		q.start(q.viewer(0), "/only.ts", true, 0)
		q.start(q.viewer(0), "/only.ts?100ms", true, 100)
		q.start(q.viewer(time.Hour), "/only.ts", true, 100)
	}, limited+",backup", "http://192.0.2.2")
}
