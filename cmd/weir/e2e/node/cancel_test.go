//go:build e2e

package node

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"go.uber.org/zap"

	"weir/cmd/weir/internal/command/edge"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// A routeKind says what a complete response of a route is.
type routeKind int

const (
	originFile   routeKind = iota // the origin's file
	originAsset                   // a playlist that is made from that file
	livePlaylist                  // a playlist that does not involve the HTTP origin
	liveStream                    // none, because the stream never ends
)

var canceledRoutes = []struct {
	method, path string // %d is the number of the request
	kind         routeKind
}{
	{"GET", "/files/%d/1.m4s", originFile},
	{"GET", "/files/%d/chunked.m4s", originFile},
	{"GET", "/files/%d/private.m4s", originFile},
	{"GET", "/files/%d/private-chunked.bin", originFile},
	{"GET", "/files/%d/live.mp4", originFile}, // the splitter looks for the file first
	{"POST", "/files/%d/chunked", originFile},
	{"GET", "/vod/%d/index.m3u8", originAsset},
	{"GET", "/cam/index.m3u8?%d", livePlaylist},
	{"GET", "/playlist.m3u?%d", livePlaylist},
	{"GET", "/cam/live.mp4?%d", liveStream},
	{"GET", "/cam.ts?%d", liveStream},
	{"GET", "/cam.flv?%d", liveStream},
	{"GET", "/cam.aac?%d", liveStream},
}

// http2Servers are the values of -https.http2-server.
var http2Servers = []string{"go", "weir"}

// The ways in which a request reaches the edge. The last two cannot half-close.
var canceledWays = []string{"HTTP/1.0", "HTTP/1.1", "fast path", "HTTP/2", "lower tier"}

// A canceledRequest is interrupted at a point of its response.
type canceledRequest struct {
	method, path, way string
	kind              routeKind
	halfCloses        bool
	point             int    // body bytes before the interruption; -1 is before the header
	reach             func() // closes reached
	reached           chan struct{}
}

// Whenever a request is canceled, its client and a caching lower tier get the whole response or an error.
func TestResponseIsCompleteOrAborted(t *testing.T) {
	t.Parallel()
	file, err := os.ReadFile(harness.ClipPath())
	proxytest.Must(t, err)
	for seed := range uint64(3) {
		for _, server := range http2Servers {
			t.Run(fmt.Sprint("seed ", seed, " ", server), func(t *testing.T) {
				r := &cancelRound{t: t, file: file, requests: randomRequests(seed, len(file)), http2Server: server}
				r.run()
			})
		}
	}
}

func randomRequests(seed uint64, size int) (all []*canceledRequest) {
	random := rand.New(rand.NewPCG(seed, 0))
	for _, route := range canceledRoutes {
		for i, way := range canceledWays {
			if way == "lower tier" && route.kind == liveStream {
				continue
			}
			x := &canceledRequest{
				method: route.method, path: fmt.Sprintf(route.path, len(all)), kind: route.kind, way: way,
				halfCloses: i < 3 && random.IntN(2) == 0, reached: make(chan struct{}),
				point: []int{-1, -1, 0, random.IntN(2000), random.IntN(size)}[random.IntN(5)],
			}
			x.reach = sync.OnceFunc(func() { close(x.reached) })
			all = append(all, x)
		}
	}
	return all
}

// A cancelRound takes its requests to their points, half-closes some, and drains the edge under the others.
type cancelRound struct {
	http2Server string
	t           *testing.T
	file        []byte
	requests    []*canceledRequest
	edge, lower *edge.Node
	client      *http.Client
}

func (r *cancelRound) run() {
	drain := r.start()
	var wg sync.WaitGroup
	for _, x := range r.requests {
		wg.Go(func() {
			defer x.reach()
			r.check(x, "the client", r.send(x))
		})
	}
	for _, x := range r.requests {
		<-x.reached
	}
	drain()
	wg.Wait()
	for _, x := range r.requests {
		if x.way == "lower tier" && x.method == "GET" {
			req, _ := http.NewRequest("GET", "http://"+r.lower.Front.HTTPAddr().String()+x.path, nil)
			req.Header.Set("Cache-Control", "only-if-cached")
			res, _ := r.client.Do(req)
			r.check(x, "the lower tier's cache", res)
		}
	}
}

func (r *cancelRound) start() (drain func()) {
	t := r.t
	origin := httptest.NewServer(http.HandlerFunc(r.serveOrigin))
	t.Cleanup(origin.Close)
	cert, pair := filepath.Join(t.TempDir(), "cert.pem"), proxytest.Certificate(t)
	proxytest.WriteCertificate(t, cert, pair)
	der, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	proxytest.Must(t, err)
	key := proxytest.File(t, "key.pem", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
	common := []string{
		"-http", "127.0.0.1:0", "-admin", "127.0.0.1:0", "-rtsp", "", "-drain.delay", "0s", "-drain.timeout", "100ms",
		"-admission.shed-cpu", "0", "-admission.shed-memory", "0",
	}
	c := edge.NewConfig("weir")
	proxytest.Must(t, c.Parse(append([]string{
		"-origin", origin.URL, "-vod", "/vod/*=" + origin.URL + "/files/*.ts", "-splitter.udp", "",
		"-source", "/cam=" + edgetest.Origin(t, origintest.Options{}).URL() + harness.LivePath,
		"-https", "127.0.0.1:0", "-tls.cert", cert, "-tls.key", key, "-https.http2-server", r.http2Server,
	}, common...)))
	r.edge, err = edge.New(c, proxytest.Logger(t), zap.NewAtomicLevel())
	proxytest.Must(t, err)
	signals := make(chan os.Signal, 1)
	proxytest.Background(t, func(ctx context.Context) error { return r.edge.Run(ctx, signals) })
	upper := "http://" + r.edge.Front.HTTPAddr().String()
	r.lower = harness.StartNode(t, append(common, "-mode", "cache", "-origin", upper)...)
	r.client = &http.Client{Transport: &http.Transport{
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, ForceAttemptHTTP2: true,
	}}
	t.Cleanup(r.client.CloseIdleConnections)
	return func() { signals <- syscall.SIGTERM }
}

// serveOrigin sends the file up to the point of the request that the path names, and then stalls.
func (r *cancelRound) serveOrigin(w http.ResponseWriter, req *http.Request) {
	var n int
	if _, err := fmt.Sscanf(req.URL.Path, "/files/%d", &n); err != nil {
		http.NotFound(w, req)
		return
	}
	x := r.requests[n]
	w.Header().Set("Cache-Control", "max-age=60")
	if strings.Contains(x.path, "private") {
		w.Header().Set("Cache-Control", "no-store")
	}
	if !strings.Contains(x.path, "chunked") {
		w.Header().Set("Content-Length", strconv.Itoa(len(r.file)))
	}
	if x.point >= 0 {
		w.Write(r.file[:x.point]) //nolint:errcheck // the edge may have left
		w.(http.Flusher).Flush()
	}
	if x.point <= 0 || x.kind == originAsset { // otherwise the client sees the first bytes
		x.reach()
	}
	<-req.Context().Done()
	panic(http.ErrAbortHandler)
}

// send returns the response to x, or nil if the connection fails before it.
func (r *cancelRound) send(x *canceledRequest) (res *http.Response) {
	if x.kind == livePlaylist || x.kind == liveStream && x.point < 0 {
		x.reach()
	}
	switch x.way {
	case "HTTP/2":
		req, _ := http.NewRequest(x.method, "https://"+r.edge.Front.HTTPSAddr().String()+x.path, nil)
		res, _ = r.client.Do(req)
	case "lower tier":
		req, _ := http.NewRequest(x.method, "http://"+r.lower.Front.HTTPAddr().String()+x.path, nil)
		res, _ = r.client.Do(req)
	default:
		res = r.sendRaw(x)
	}
	return res
}

func (r *cancelRound) sendRaw(x *canceledRequest) *http.Response {
	c, err := net.Dial("tcp", r.edge.Front.HTTPAddr().String())
	if err != nil {
		return nil
	}
	r.t.Cleanup(func() { c.Close() })
	in, version := bufio.NewReader(c), x.way
	if x.way == "fast path" { // it never serves the first request
		version = "HTTP/1.1"
		fmt.Fprint(c, "OPTIONS * HTTP/1.1\r\nHost: edge\r\n\r\n")
		http.ReadResponse(in, nil) //nolint:errcheck // the next read fails too
	}
	fmt.Fprintf(c, "%s %s %s\r\nHost: edge\r\n\r\n", x.method, x.path, version)
	if x.halfCloses {
		go func() {
			<-x.reached
			c.(*net.TCPConn).CloseWrite() //nolint:errcheck // the edge may have reset the connection
		}()
	}
	res, _ := http.ReadResponse(in, nil)
	return res
}

// check reads res, and fails the test unless it is complete or a visible failure.
func (r *cancelRound) check(x *canceledRequest, who string, res *http.Response) {
	if res == nil {
		return
	}
	defer res.Body.Close()
	x.reach()
	body, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode >= 500 {
		return
	}
	isComplete := bytes.Equal(body, r.file)
	if x.kind != originFile {
		isComplete = x.kind != liveStream && bytes.HasPrefix(body, []byte("#EXTM3U"))
	}
	if res.StatusCode != http.StatusOK || !isComplete {
		r.t.Errorf("%s %s by %s, point %d, half-close %v: %s got %s with %d bytes: %.60q",
			x.method, x.path, x.way, x.point, x.halfCloses, who, res.Status, len(body), body)
	}
}
