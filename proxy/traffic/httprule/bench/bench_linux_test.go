// Package bench measures rules in a real server. Beside the internal tests of package httprule, it would make go test
// compile the front and the cache a second time.
package bench

import (
	"bufio"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"weir/admission"
	"weir/cache"
	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/server/front"
	"weir/proxy/traffic/builtin"
	"weir/proxy/traffic/httprule"
	"weir/proxy/traffic/uplink"
)

// BenchmarkHit compares the server's CPU time for a 2 KB hit with no rules, 10 and 10,000. Three of them match, with
// options of every kind. The servers take turns, so that other load affects all alike.
func BenchmarkHit(b *testing.B) {
	const batch = 200
	clients := []func(){startHits(b, 0), startHits(b, 10), startHits(b, 10_000)}
	runtime.LockOSThread() // so that the client's time can be subtracted
	defer runtime.UnlockOSThread()
	var none, few, many []float64
	for b.Loop() {
		var took [3]float64
		for i, hit := range clients {
			before := serverTime(b)
			for range batch {
				hit()
			}
			took[i] = float64(serverTime(b)-before) / batch
		}
		none, few, many = append(none, took[0]), append(few, took[1]/took[0]), append(many, took[2]/took[1])
	}
	for unit, all := range map[string][]float64{"ns/hit": none, "10-rules/none": few, "10000-rules/10": many} {
		slices.Sort(all)
		b.ReportMetric(all[len(all)/2], unit)
	}
}

// serverTime returns the CPU time of all threads but the caller's.
func serverTime(b *testing.B) time.Duration {
	var process, thread unix.Timespec
	proxytest.Must(b, unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &process))
	proxytest.Must(b, unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &thread))
	return time.Duration(process.Nano() - thread.Nano())
}

// startHits runs an edge as -mode cache does, with n rules. It returns a function that requests a cached file.
func startHits(b *testing.B, n int) (hit func()) {
	fs := flag.NewFlagSet("", flag.ContinueOnError)
	options, limits, build, rules := front.Flags(fs), admission.Flags(fs), cache.Flags(fs), httprule.Flags(fs)
	proxytest.Must(b, fs.Parse([]string{"-http=127.0.0.1:0", "-rtsp=", "-drain.delay=0s", "-cache.memory=16MiB"}))
	all := []string{
		"/#read-only,hide-header=x-amz-*,response-header=X-Site: one", "/vod#cors=https://site,unkeyed=device",
		"/vod/film/*.ts#ttl=30d,referer=site,status=off",
	}
	for i := len(all); i < n; i++ {
		all = append(all, fmt.Sprintf("/vod/%d/*.ts#ttl=1h", i))
	}
	proxytest.Must(b, rules.Set(strings.Join(all[:n], " ")))
	env := proxytest.Env(b)
	env.Log, env.Upstream = zap.NewNop(), &proxytest.Upstream{RoundTripFunc: serveSegment}
	gate, err := admission.New(admission.Config{Options: *limits, Peers: env.Peers, Metrics: env.Metrics, Log: env.Log})
	proxytest.Must(b, err)
	env.Gate = gate
	mode, err := build(builtin.Env{Env: env, Origins: proxy.NoOrigins{}, Uplink: uplink.New()})
	proxytest.Must(b, err)
	f, err := front.New(front.Config{
		Options: *options, Handler: gate.Wrap(mode, nil), Gate: gate,
		Rules: rules, Metrics: env.Metrics, Log: env.Log,
	})
	proxytest.Must(b, err)
	proxytest.Background(b, mode.Run)
	proxytest.Background(b, f.Run)
	conn, err := net.Dial("tcp", f.HTTPAddr().String())
	proxytest.Must(b, err)
	defer conn.Close()
	socket, err := conn.(*net.TCPConn).File()
	proxytest.Must(b, err)
	b.Cleanup(func() { socket.Close() })
	proxytest.Must(b, unix.SetNonblock(int(socket.Fd()), false)) // or other threads would wait for the client
	r := bufio.NewReader(socket)
	return func() {
		fmt.Fprint(socket, "GET /vod/film/1.ts?device=tv HTTP/1.1\r\nHost: edge\r\nOrigin: https://site\r\n\r\n")
		res, err := http.ReadResponse(r, nil)
		proxytest.Must(b, err)
		size, _ := io.Copy(io.Discard, res.Body)
		if hasRules := res.Header.Get("X-Site") != ""; size != segmentSize || hasRules != (n > 0) {
			b.Fatalf("%d bytes with %v", size, res.Header)
		}
	}
}

const segmentSize = 2048

func serveSegment(req *http.Request) (*http.Response, error) {
	return &http.Response{
		StatusCode: http.StatusOK, ProtoMajor: 1, ProtoMinor: 1, Request: req, ContentLength: segmentSize,
		Body: io.NopCloser(strings.NewReader(strings.Repeat("x", segmentSize))),
		Header: http.Header{
			"Cache-Control": {"max-age=3600"}, "Content-Type": {"video/mp2t"}, "Etag": {`"a"`}, "Server": {"AmazonS3"},
			"X-Amz-Request-Id": {"4442587FB7D0A2F9"}, "Accept-Ranges": {"bytes"},
		},
	}, nil
}
