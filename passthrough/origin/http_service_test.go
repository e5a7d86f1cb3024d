package origin

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// withServices runs f on simulated time with a primary at eight addresses in 10.0.0.0/24, and a backup at eight in
// 10.0.1.0/24.
func withServices(t *testing.T, options string, f func(t *testing.T, b *Balancer)) {
	synctest.Test(t, func(t *testing.T) {
		b := balancer(t, "-origin", "http://k:s@a/films#"+options, "-origin", "http://k:s@b/films#backup,"+options)
		defer closeIdle(b)
		for i, o := range b.table.all() {
			var addrs []netip.Addr
			for host := range byte(8) {
				addrs = append(addrs, netip.AddrFrom4([4]byte{10, 0, byte(i), host + 1}))
			}
			b.monitor.useAddresses(o.Entry, addrs)
		}
		f(t, b)
	})
}

func TestBucketAnswersForAllAddresses(t *testing.T) {
	f := func(options string, status int, code string, want int32) {
		t.Helper()
		for _, atBackup := range []int{status, http.StatusOK} {
			withServices(t, options, func(t *testing.T, b *Balancer) {
				var primary, backup atomic.Int32
				serveRaw(b, func(addr string, _ *http.Request, c net.Conn) {
					asked, status, body := &primary, status, "<Error><Code>"+code+"</Code></Error>"
					if strings.HasPrefix(addr, "10.0.1.") {
						asked, status = &backup, atBackup
					}
					asked.Add(1)
					fmt.Fprintf(c, "HTTP/1.1 %d X\r\nX-Amz-Request-Id: 1\r\nContent-Length: %d\r\n\r\n%s",
						status, len(body), body)
				})
				got, _ := fetchText(t, b, "GET", "/a.mp4")
				if got == http.StatusOK && want == 1 { // the next request goes to no other address of the primary
					got, _ = fetchText(t, b, "GET", "/a.mp4")
					backup.Add(-1)
				}
				if got != atBackup || primary.Load() != want || backup.Load() > want {
					t.Errorf("%s, %s: %d after %d and %d requests, want %d after %d",
						options, code, got, primary.Load(), backup.Load(), atBackup, want)
				}
			})
		}
	}
	f("s3=x", 403, "AccessDenied", 1)
	f("s3=x", 404, "NoSuchKey", 1)
	f("s3=x", 429, "TooManyRequests", 1)
	f("s3=x", 503, "SlowDown", 1)
	f("s3=x", 503, "ServiceUnavailable", 8)
	f("s3=x", 500, "InternalError", 8)
	f("weight=1", 404, "NoSuchKey", 8) // a headless Service
}

func TestHungNameYieldsToAnotherOrigin(t *testing.T) {
	f := func(faulty int32, delay time.Duration, want string, wantAfter time.Duration) {
		t.Helper()
		withServices(t, "weight=1", func(t *testing.T, b *Balancer) {
			var asked atomic.Int32
			servePipes(b, func(addr string, _ *http.Request) (string, time.Duration) {
				switch {
				case strings.HasPrefix(addr, "10.0.1."):
					return "backup", 0
				case asked.Add(1) <= faulty:
					return hangUp, delay
				}
				return "primary", 0
			})
			began := time.Now()
			if _, got := fetchText(t, b, "GET", "/tv/1.ts"); got != want || time.Since(began) != wantAfter {
				t.Errorf("%d addresses fail after %v: %s after %v, want %s after %v",
					faulty, delay, got, time.Since(began), want, wantAfter)
			}
		})
	}
	f(8, time.Hour, "backup", 2*time.Second)
	f(1, time.Hour, "primary", time.Second)
	f(3, 0, "primary", 0)
}

func TestBucketAnswersForItsHungAddress(t *testing.T) {
	for options, want := range map[string]int{"s3=x": http.StatusNotFound, "weight=1": http.StatusOK} {
		withServices(t, options, func(t *testing.T, b *Balancer) {
			var asked atomic.Int32
			servePipes(b, func(string, *http.Request) (string, time.Duration) {
				if asked.Add(1) == 1 {
					return "late", time.Minute
				}
				return "404 Not Found", 0
			})
			if got, _ := fetchText(t, b, "GET", "/a.mp4"); got != want {
				t.Errorf("%s: %d, want %d", options, got, want)
			}
		})
	}
}

func TestStalledBodyLeavesHungName(t *testing.T) {
	for hung, want := range map[int32]string{1: "10.0.0.", 8: "10.0.1."} {
		withServices(t, "weight=1", func(t *testing.T, b *Balancer) {
			var asked atomic.Int32
			serveRaw(b, func(addr string, _ *http.Request, c net.Conn) {
				switch n := asked.Add(1); {
				case n == 1:
					fmt.Fprint(c, "HTTP/1.1 200 OK\r\nEtag: \"a\"\r\nContent-Length: 12\r\n\r\nfrom ")
				case n > hung || strings.HasPrefix(addr, "10.0.1."):
					fmt.Fprint(c, "HTTP/1.1 206 OK\r\nEtag: \"a\"\r\nContent-Range: bytes 5-11/12\r\n"+
						"Content-Length: 7\r\n\r\n"+addr[:7])
				}
			})
			if _, got := fetchText(t, b, "GET", "/a.mp4"); got != "from "+want || asked.Load() > 3 {
				t.Errorf("%d addresses hang: %q after %d requests, want it from %s", hung, got, asked.Load(), want)
			}
		})
	}
}
