package origin

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// closingOrigin starts a server that counts requests and closes the connection without responding.
func closingOrigin(t testing.TB) (url string, asked *atomic.Int32) {
	t.Helper()
	asked = new(atomic.Int32)
	s := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		asked.Add(1)
		_, _ = io.Copy(io.Discard, r.Body)
		panic(http.ErrAbortHandler)
	}))
	t.Cleanup(s.Close)
	return s.URL, asked
}

// If an origin disconnects after receiving a request, only idempotent requests are retried.
func TestHTTPResponseLost(t *testing.T) {
	bad, _ := closingOrigin(t)
	b := httpBalancer(t, "-origin", bad, "-origin", httpOrigin(t).URL)
	proxytest.Background(t, b.Run)
	f := func(method string, body io.Reader, want string) {
		t.Helper()
		resetHealth(b)
		res, err := b.RoundTrip(newRequest(t, method, "/x", body))
		if err != nil {
			if want != "" {
				t.Errorf("%s: %v", method, err)
			} else {
				wantRefusal(t, err, proxy.OriginBad, 5*time.Second)
			}
			return
		}
		defer res.Body.Close()
		if got := res.Header.Get("Asked"); want == "" || !strings.HasSuffix(got, want) {
			t.Errorf("%s: the origin received %q, want %q", method, got, want)
		}
	}
	f("GET", nil, "/x")
	f("HEAD", nil, "/x")
	f("DELETE", nil, "/x")
	f("OPTIONS", nil, "/x")
	f("PUT", strings.NewReader("again"), "again")
	f("PUT", noRewind{strings.NewReader("once")}, "")
	f("POST", strings.NewReader("once"), "")
	f("POST", nil, "")
	f("PATCH", nil, "")
}

func TestHTTPBodyCannotBeRewound(t *testing.T) {
	bad, _ := closingOrigin(t)
	b := httpBalancer(t, "-origin", bad, "-origin", httpOrigin(t).URL)
	proxytest.Background(t, b.Run)
	req := newRequest(t, http.MethodPut, "/x", noRewind{strings.NewReader("x")})
	broken := errors.New("broken")
	req.GetBody = func() (io.ReadCloser, error) { return nil, broken }
	if _, err := b.RoundTrip(req); !errors.Is(err, broken) {
		t.Errorf("error = %v, want that of GetBody", err)
	}
}

// fixedStatusOrigin starts a server that responds to every request with the same status, and returns its URL.
func fixedStatusOrigin(t testing.TB, code int, header ...string) string {
	t.Helper()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for i := 0; i < len(header); i += 2 {
			w.Header().Set(header[i], header[i+1])
		}
		w.WriteHeader(code)
		_, _ = io.WriteString(w, http.StatusText(code))
	}))
	t.Cleanup(s.Close)
	return s.URL
}

// failureCounts returns the consecutive failures of each origin, in order.
func failureCounts(b *Balancer) (failed []int) {
	for _, o := range b.table.all() {
		b.table.mu.Lock()
		failed = append(failed, o.health.Strikes)
		b.table.mu.Unlock()
	}
	return failed
}

func TestHTTPServerErrors(t *testing.T) {
	f := func(method string, want int, failed []int, codes ...int) {
		t.Helper()
		var args []string
		for _, code := range codes {
			args = append(args, "-origin", fixedStatusOrigin(t, code))
		}
		b := httpBalancer(t, args...)
		proxytest.Background(t, b.Run)
		res, err := b.RoundTrip(newRequest(t, method, "/x", nil))
		if err != nil {
			t.Fatalf("%s %v: %v", method, codes, err)
		}
		if body, err := io.ReadAll(res.Body); res.StatusCode != want || err != nil ||
			method != "HEAD" && string(body) != http.StatusText(want) {
			t.Errorf("%s %v: %d %q, %v, want %d", method, codes, res.StatusCode, body, err, want)
		}
		if got := failureCounts(b); !slices.Equal(got, failed) {
			t.Errorf("%s %v: %v failed, want %v", method, codes, got, failed)
		}
		wantSessionsReleased(t, b)
	}
	f("GET", 200, []int{1, 0}, 500, 200)
	f("GET", 200, []int{0, 0}, 503, 200) // it is full
	f("HEAD", 200, []int{1, 1, 0}, 502, 504, 200)
	f("GET", 404, []int{0, 0}, 500, 404)
	f("GET", 200, []int{0, 0}, 404, 200)
	f("GET", 501, []int{0, 0}, 501, 200)
	f("GET", 503, []int{0, 0}, 503, 502) // no origin is blamed if all of them fail
	f("GET", 503, []int{0}, 503)
	f("POST", 503, []int{0, 0}, 503, 200)
	f("PUT", 503, []int{0, 0}, 503, 200)
}

// A server error from one origin is preferred to no response from another.
func TestHTTPServerErrorBeatsNoResponse(t *testing.T) {
	b := httpBalancer(t, "-origin", fixedStatusOrigin(t, 503, "Retry-After", "7"), "-origin",
		"http://"+proxytest.ClosedAddr(t))
	proxytest.Background(t, b.Run)
	res, err := b.RoundTrip(newRequest(t, "GET", "/x", nil))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if res.StatusCode != 503 || res.Header.Get("Retry-After") != "7" {
		t.Errorf("response = %s %v", res.Status, res.Header)
	}
}
