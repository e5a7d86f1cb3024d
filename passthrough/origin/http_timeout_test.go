package origin

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/protocol/forward"
)

// timedRequest sends a request with a header timeout of three seconds, and returns the viewer's status code and the
// elapsed time.
func timedRequest(t *testing.T, b *Balancer, method, url string, body io.Reader) (code int, after time.Duration) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, body)
	if err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	res, err := b.Fetch(req, proxy.FetchOptions{HeaderTimeout: 3 * time.Second})
	if err != nil {
		var refused *proxy.Refusal
		if !errors.As(err, &refused) {
			t.Fatal(err)
		}
		code, _ = refused.HTTP()
		return code, time.Since(began)
	}
	defer res.Body.Close()
	return res.StatusCode, time.Since(began)
}

// serveSlowly makes the origins read each request completely and respond with 200 after a delay.
func serveSlowly(b *Balancer, late func(addr string) time.Duration) {
	b.Dial = func(_ context.Context, _, addr string) (net.Conn, error) {
		near, far := net.Pipe()
		go respondLate(far, late(addr))
		return near, nil
	}
}

func respondLate(c net.Conn, after time.Duration) {
	defer c.Close()
	in := bufio.NewReader(c)
	for {
		r, err := http.ReadRequest(in)
		if err != nil {
			return
		}
		_, _ = io.Copy(io.Discard, r.Body)
		gone := make(chan struct{})
		go func() {
			_, _ = in.Peek(1) // wait for the next request or EOF
			close(gone)
		}()
		select {
		case <-gone:
		case <-time.After(after):
			fmt.Fprint(c, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
		}
		<-gone
	}
}

// A request to an origin that never responds times out.
func TestHungOriginTimesOut(t *testing.T) {
	f := func(method, url, body string, late time.Duration, code int, after time.Duration) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			b := balancer(t, "-origin.health-interval=0", "-origin", "http://a")
			serveSlowly(b, func(string) time.Duration { return late })
			var upload io.Reader
			if body != "" {
				upload = io.MultiReader(strings.NewReader(body))
			}
			if got, elapsed := timedRequest(t, b, method, url, upload); got != code || elapsed != after {
				t.Errorf("%s %s: %d after %v, want %d after %v", method, url, got, elapsed, code, after)
			}
			closeIdle(b)
		})
	}
	const never = time.Hour
	f("GET", "/a.txt", "", never, 504, 3*time.Second)
	f("HEAD", "/a.txt", "", never, 504, 3*time.Second)
	f("POST", "/a.txt", "", never, 504, 3*time.Second)
	f("GET", "/a.txt", "", 2*time.Second, 200, 2*time.Second)
	// A blocking playlist reload has a longer timeout.
	f("GET", "/live/index.m3u8?_HLS_msn=7", "", 8*time.Second, 200, 8*time.Second)
	f("GET", "/live/index.m3u8?_HLS_msn=7", "", never, 504, 9*time.Second)
	f("POST", "/a.txt", "much", 8*time.Second, 200, 8*time.Second)
	f("POST", "/a.txt", "much", never, 504, 9*time.Second)
}

func TestLastResortWaitsLonger(t *testing.T) {
	f := func(method string, isDefault bool, late time.Duration, code int, after time.Duration, origins ...string) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			b := balancer(t, append([]string{"-origin.health-interval=0"}, origins...)...)
			serveSlowly(b, func(string) time.Duration { return late })
			h := forward.New(forward.Options{
				Upstream: b, ID: "edge", Timeout: 10 * time.Second, IsDefaultTimeout: isDefault, Log: zap.NewNop(),
			})
			w, began := httptest.NewRecorder(), time.Now()
			h.ServeHTTP(w, httptest.NewRequest(method, "/poll", nil))
			if elapsed := time.Since(began); w.Code != code || elapsed != after {
				t.Errorf("%s %v: %d after %v, want %d after %v", method, origins, w.Code, elapsed, code, after)
			}
			closeIdle(b)
		})
	}
	const s, never = time.Second, time.Hour
	const a, b = "-origin=http://a", "-origin=http://b"
	f("GET", true, 25*s, 200, 25*s, a)
	f("GET", true, never, 504, 60*s, a)
	f("GET", false, 25*s, 504, 10*s, a)
	f("GET", true, 25*s, 504, 11*s, a, b)  // the hedge began after 1 s
	f("POST", true, 25*s, 200, 25*s, a, b) // it would not be repeated
	f("GET", true, 25*s, 504, 10*s, a+"#max=1")
	f("GET", true, 25*s, 200, 25*s, a+"#max=2")
}

// An upload that takes longer than the header timeout continues as long as data keeps coming.
func TestSlowUploadIsNoHungOrigin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := balancer(t, "-origin.health-interval=0", "-origin", "http://a")
		serveSlowly(b, func(string) time.Duration { return 0 })
		r, w := io.Pipe()
		go func() {
			for range 10 {
				<-time.After(8 * time.Second)
				io.WriteString(w, "part") //nolint:errcheck // the response shows any failure
			}
			w.Close()
		}()
		if code, elapsed := timedRequest(t, b, "POST", "/a.txt", r); code != 200 || elapsed != 80*time.Second {
			t.Errorf("%d after %v", code, elapsed)
		}
		closeIdle(b)
	})
}

// After a timeout, only GET and HEAD move to the next origin, because other requests may already have taken effect.
func TestNextOriginAfterAHungOne(t *testing.T) {
	f := func(method string, code int) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			b := balancer(t, "-origin.health-interval=0", "-origin.failover=live", "-origin.balance=roundrobin", "-origin",
				"http://a", "-origin", "http://b")
			first := ""
			serveSlowly(b, func(addr string) time.Duration {
				if first == "" || first == addr {
					first = addr
					return time.Hour
				}
				return 0
			})
			if got, elapsed := timedRequest(t, b, method, "/a.txt", nil); got != code || elapsed != 3*time.Second {
				t.Errorf("%s: %d after %v, want %d", method, got, elapsed, code)
			}
			closeIdle(b)
		})
	}
	f("GET", 200)
	f("HEAD", 200)
	f("POST", 504)
	f("DELETE", 504)
}

// The total wait is bounded, however many origins hang.
func TestManyHungOrigins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		args := []string{"-origin.health-interval=0"}
		for i := range 50 {
			args = append(args, "-origin", "http://o"+string(rune('a'+i/10))+string(rune('a'+i%10)))
		}
		b := balancer(t, args...)
		serveSlowly(b, func(string) time.Duration { return time.Hour })
		if code, elapsed := timedRequest(t, b, "GET", "/a.txt", nil); code != 504 || elapsed > 12*time.Second {
			t.Errorf("%d after %v", code, elapsed)
		}
		closeIdle(b)
	})
}
