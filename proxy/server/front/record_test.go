package front

import (
	"fmt"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/proxytest"
)

// Each request gets one record, which says on which side a response has ended.
func TestRequestsAreRecorded(t *testing.T) {
	// The client disconnects after the given time.
	f := func(target string, stays time.Duration, h http.HandlerFunc, want string) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			var got string
			recorder := outcome.New(outcome.Config{Log: func(r *outcome.Record) {
				got += fmt.Sprintf("%d %d %s", r.Status, r.Bytes, r.Reason)
			}})
			d := startFrontOnPipes(t, fakeHandler{http: h}, func(c *Config) {
				c.Gate, c.Recorder = recorder.Gate(&proxytest.FakeAdmitter{}), recorder
			})
			c, err := d.dialHTTP()
			proxytest.Must(t, err)
			go io.Copy(io.Discard, c) //nolint:errcheck // it ends with the connection
			_, err = io.WriteString(c, message("GET "+target+" HTTP/1.1", "Host: edge"))
			proxytest.Must(t, err)
			advanceClock(stays)
			c.Close()
			synctest.Wait()
			if got != want {
				t.Errorf("%s for %v: %q, want %q", target, stays, got, want)
			}
		})
	}
	hang := func(_ http.ResponseWriter, r *http.Request) {
		outcome.TraceOf(r.Context()).BeginAttempt("origin", false)
		<-r.Context().Done()
	}
	half := func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "8")
		fmt.Fprint(w, "half")
	}
	refuse := func(w http.ResponseWriter, _ *http.Request) { (&proxy.Refusal{Reason: proxy.OriginDown}).WriteHTTP(w) }
	both := func(first, second http.HandlerFunc) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) { first(w, r); second(w, r) }
	}
	cut := func(w http.ResponseWriter, _ *http.Request) {
		w.(proxy.RefusalRecorder).RecordRefusal(&proxy.Refusal{Reason: proxy.Full})
		panic(http.ErrAbortHandler)
	}
	const short, long = time.Second, 3 * time.Second
	f("/1.ts", short, both(half, half), "200 8 ")
	f("/1.ts", short, half, "200 4 truncated")
	f("/guide", short, both(half, cut), "200 4 full")
	f("/1.ts", short, both(half, hang), "200 4 closed")
	f("/1.ts", long, both(half, hang), "200 4 origin-slow")
	f("/1.ts", short, refuse, "503 12 origin-down")
	f("/1.ts", short, both(hang, refuse), "499 12 closed")
	f("/1.ts", short, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, "500 0 truncated")
	f("/1.ts", long, both(hang, refuse), "499 12 origin-slow")
	f("/i.m3u8", short, hang, "499 0 closed")
	f("/i.m3u8", long, hang, "499 0 origin-slow")
	f("/i.m3u8?_HLS_msn=7", long, hang, "499 0 closed")
	f("/chat/poll", long, hang, "499 0 closed")
	f("/a/../b", short, nil, "400 12 bad-request")
	f(readyPath, short, nil, "")
}
