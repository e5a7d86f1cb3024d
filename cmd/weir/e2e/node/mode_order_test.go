//go:build e2e && unix

package node

import (
	"context"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"weir/admission"
	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/command/edge"
	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// A funcMode is a custom mode that sees every request.
type funcMode struct {
	proxy.Handler
	serve func(next http.Handler, w http.ResponseWriter, r *http.Request)
}

func (m funcMode) ServeHTTP(w http.ResponseWriter, r *http.Request) { m.serve(m.Handler, w, r) }
func (funcMode) Run(ctx context.Context) error                      { <-ctx.Done(); return nil }
func (funcMode) Ready() error                                       { return nil }
func (funcMode) Status() any                                        { return nil }

// An ownMode serves the paths that begin with /cam.t or /own/.
type ownMode struct{ funcMode }

func (ownMode) CanServePath(path string) bool {
	return strings.HasPrefix(path, "/cam.t") || strings.HasPrefix(path, "/own/")
}

// orderModes returns the custom modes of TestCredentialsInAnyOrderOfModes. Its filter also renames two paths.
func orderModes() cli.Modes {
	answer := func(name string) func(http.Handler, http.ResponseWriter, *http.Request) {
		return func(_ http.Handler, w http.ResponseWriter, _ *http.Request) { w.Header().Set("Server", name) }
	}
	rename := strings.NewReplacer("/cam/past", "/cam/rewind.m3u8", "/cam.aac", "/other.ts")
	register := func(build func(next proxy.Handler) proxy.Mode) proxy.ModeRegistrar {
		return func(*flag.FlagSet) proxy.ModeBuilder {
			return func(env proxy.Env) (proxy.Mode, error) { return build(env.Next), nil }
		}
	}
	return cli.Modes{
		"own": register(func(next proxy.Handler) proxy.Mode { return ownMode{funcMode{next, answer("own")}} }),
		"all": register(func(next proxy.Handler) proxy.Mode { return funcMode{next, answer("all")} }),
		"filter": register(func(next proxy.Handler) proxy.Mode {
			return funcMode{next, func(next http.Handler, w http.ResponseWriter, r *http.Request) {
				r = r.Clone(r.Context())
				r.URL.Path = rename.Replace(r.URL.Path)
				next.ServeHTTP(w, r)
			}}
		}),
	}
}

// An orderedEdge is an edge that needs signed links, with its modes in a given order.
type orderedEdge struct {
	t     *testing.T
	url   string
	modes []string
}

var orderKeys = []byte("k1 " + strings.Repeat("ab", 32))

func startOrderedEdge(t *testing.T, modes []string, camera, origin string) orderedEdge {
	e := orderedEdge{t: t, modes: modes}
	flags := []string{
		"-mode", strings.Join(modes, ","), "-rtsp=", "-http", "127.0.0.1:0", "-admin", "127.0.0.1:0", "-origin", origin,
		"-source", "/cam=" + camera, "-source", "/other=" + camera, "-passthrough.udp=",
		"-webrtc", proxytest.ClosedAddr(t), "-timeshift", "/cam=1m", "-timeshift.dir", t.TempDir(),
		"-timeshift.disk", "100MiB", "-admission.keys", proxytest.File(t, "keys", orderKeys), "-admission.shed-cpu=0",
		"-admission.ban=0", "-splitter.audio-conversions=0", "-drain.delay=0s",
	}
	if e.canPublish() {
		flags = append(flags, "-publish", "/live/")
	}
	c := edge.NewCustomConfig("weir", orderModes())
	proxytest.Must(t, c.Parse(flags))
	n, err := edge.New(c, proxytest.Logger(t), zap.NewAtomicLevel())
	proxytest.Must(t, err)
	proxytest.Background(t, func(ctx context.Context) error { return n.Run(ctx, nil) })
	e.url = "http://" + n.Front.HTTPAddr().String()
	return e
}

// canPublish reports whether an edge accepts -publish with these modes.
func (e orderedEdge) canPublish() bool { return e.first("splitter", "passthrough") == "splitter" }

// first returns which of the modes comes first.
func (e orderedEdge) first(modes ...string) string {
	return e.modes[slices.IndexFunc(e.modes, func(m string) bool { return slices.Contains(modes, m) })]
}

// want checks the status of a request, and which custom mode or origin has answered it.
func (e orderedEdge) want(method, path string, claim admission.Claim, status int, server string) http.Header {
	e.t.Helper()
	var body io.Reader
	if claim.Path != "" {
		claim.Until = time.Now().Add(time.Hour)
		token, err := admission.Sign(orderKeys, "", claim)
		proxytest.Must(e.t, err)
		path += "?token=" + token
	}
	if method == http.MethodPost {
		body = strings.NewReader(publisherOffer)
	}
	req, err := http.NewRequestWithContext(e.t.Context(), method, e.url+path, body)
	proxytest.Must(e.t, err)
	req.Header.Set("Content-Type", "application/sdp")
	res, err := http.DefaultTransport.RoundTrip(req)
	proxytest.Must(e.t, err)
	res.Body.Close()
	if got := res.Header.Get("Server"); res.StatusCode != status || (got != server && !strings.HasPrefix(got, "Weir")) {
		e.t.Errorf("%s %.30s: %s from %q, want %d from %q", method, path, res.Status, got, status, server)
	}
	return res.Header
}

var publisherOffer = strings.Join([]string{
	"v=0", "o=- 1 1 IN IP4 127.0.0.1", "s=-", "t=0 0", "m=video 9 UDP/TLS/RTP/SAVPF 96", "c=IN IP4 0.0.0.0", "a=mid:0",
	"a=sendonly", "a=ice-ufrag:abcd", "a=ice-pwd:" + strings.Repeat("p", 24), "a=setup:actpass", "a=rtcp-mux",
	"a=fingerprint:sha-256 AB" + strings.Repeat(":AB", 31), "a=rtpmap:96 H264/90000",
	"a=fmtp:96 packetization-mode=1;profile-level-id=42e01f", "",
}, "\r\n")

func TestCredentialsInAnyOrderOfModes(t *testing.T) {
	t.Parallel()
	camera := edgetest.Origin(t, origintest.Options{}).URL() + "/live/clock"
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/" && !strings.HasPrefix(r.URL.Path, "/own/") && !strings.HasPrefix(r.URL.Path, "/cam/") &&
			!strings.HasPrefix(r.URL.Path, "/live/show/whip") {
			t.Errorf("the origin was asked for %s, which no link covers", r.URL.Path)
		}
		w.Header().Set("Server", "origin")
		w.WriteHeader(http.StatusNotFound)
	}))
	t.Cleanup(origin.Close)
	random := rand.New(rand.NewPCG(1, 2))
	for i := range 24 {
		modes := []string{"own", "filter", "splitter", "cache", "passthrough", "all"}[:5+i%2]
		random.Shuffle(len(modes), func(i, j int) { modes[i], modes[j] = modes[j], modes[i] })
		t.Run(fmt.Sprint(modes), func(t *testing.T) {
			e := startOrderedEdge(t, modes, camera, origin.URL)
			e.checkViewers()
			if e.canPublish() {
				e.checkPublishers()
			}
		})
	}
}

func (e orderedEdge) checkViewers() {
	link, liveOnly := admission.Claim{Path: "/cam"}, admission.Claim{Path: "/cam", LiveOnly: true}
	status := http.StatusOK
	if e.first("all", "splitter") == "all" {
		status = http.StatusForbidden
	}
	for _, path := range []string{"/cam.ts", "/cam.flv", "/playlist.m3u"} {
		e.want(http.MethodGet, path, link, status, "")
	}
	e.want(http.MethodGet, "/cam.ts", admission.Claim{}, http.StatusUnauthorized, "")
	e.want(http.MethodGet, "/other.ts", link, http.StatusForbidden, "")
	e.want(http.MethodGet, "/cam/rewind.m3u8", liveOnly, http.StatusForbidden, "")
	if e.first("filter", "all", "splitter") == "filter" {
		e.want(http.MethodGet, "/cam.aac", link, http.StatusForbidden, "")
	}
	if e.first("filter", "all", "splitter", "cache", "passthrough") == "filter" && e.first("all", "splitter") != "all" {
		e.want(http.MethodGet, "/cam/past", liveOnly, http.StatusForbidden, "")
	}
	if server := e.first("own", "all", "cache", "passthrough"); server == "own" || server == "all" {
		e.want(http.MethodGet, "/own/file", admission.Claim{Path: "/own"}, http.StatusOK, server)
	}
}

func (e orderedEdge) checkPublishers() {
	const endpoint = "/live/show/whip"
	key := admission.Claim{Path: "/live/show", Publish: true}
	e.want(http.MethodPost, endpoint, admission.Claim{Path: "/live/show"}, http.StatusForbidden, "")
	switch first := e.first("splitter", "all", "cache", "passthrough"); {
	case first == "cache":
		e.want(http.MethodPost, endpoint, key, http.StatusNotFound, "origin")
	case e.first("all", "cache", "passthrough") == "all":
		e.want(http.MethodPost, endpoint, key, http.StatusOK, "all")
	default:
		session := e.want(http.MethodPost, endpoint, key, http.StatusCreated, "").Get("Location")
		e.want(http.MethodDelete, "/live/show/"+session[strings.LastIndexByte(session, '/')+1:], admission.Claim{},
			http.StatusOK, "")
	}
}
