package credentials

import (
	"encoding/json"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// An accessProbe checks what credentials allow at /live/a.
type accessProbe struct {
	t *testing.T
	*Authenticator
}

func newAccessProbe(t *testing.T, o Options) accessProbe {
	o.Realm, o.HookTimeout = "Weir", proxytest.Timeout
	c, err := New(&o, zap.NewNop())
	proxytest.Must(t, err)
	proxytest.Go(t, c.Run)
	return accessProbe{t, c}
}

// want checks the refusals of a client as a viewer and as a publisher. "" means that it is allowed.
func (p accessProbe) want(client proxy.Viewer, view, publish proxy.Reason) {
	p.t.Helper()
	for isPublisher, want := range map[bool]proxy.Reason{false: view, true: publish} {
		v := client
		v.Addr, v.Protocol, v.Path, v.Publish = proxytest.Addr(1), "rtsp", "/live/a", isPublisher
		if err := p.Check(p.t.Context(), &v, signedAt); reasonOf(err) != want {
			p.t.Errorf("%+v: %v, want %q", v, err, want)
		}
	}
}

func TestSignedURLAllowsViewingOrPublishing(t *testing.T) {
	p := newAccessProbe(t, Options{Keys: proxytest.File(t, "keys", keysText), Certificates: true})
	with := func(c Claim) proxy.Viewer { return proxy.Viewer{Query: "backup=1&token=" + signedToken(t, c)} }
	p.want(with(Claim{Path: "/"}), "", proxy.Forbidden)
	p.want(with(Claim{Path: "/live", Publish: true}), proxy.Forbidden, "")
	p.want(with(Claim{Path: "/live/b", Publish: true}), proxy.Forbidden, proxy.Forbidden)
	p.want(proxy.Viewer{Certificate: "anna"}, "", proxy.Unauthorized)

	// The version line is signed.
	payload, mac, _ := strings.Cut(signedToken(t, Claim{Path: "/"}), ".")
	text, err := tokenEncoding.DecodeString(payload)
	proxytest.Must(t, err)
	edited := tokenEncoding.EncodeToString([]byte(strings.Replace(string(text), signedVersion, publishVersion, 1)))
	p.want(proxy.Viewer{Query: "token=" + edited + "." + mac}, proxy.Unauthorized, proxy.Unauthorized)
}

func TestUsersNeedThePublishOption(t *testing.T) {
	users := htdigestLine("viewer", "pw") + "\n" + htdigestLine("encoder", "pw") + " publish=/x publish=/live\n" +
		htdigestLine("other", "pw") + " path=/live/b publish=/live/b\n"
	o := Options{Users: proxytest.File(t, "users", []byte(users))}
	p := newAccessProbe(t, o)
	as := func(name, pw string) proxy.Viewer { return proxy.Viewer{Authorization: proxytest.BasicAuth(name, pw)} }
	p.want(as("viewer", "pw"), "", proxy.Forbidden)
	p.want(as("encoder", "pw"), "", "")
	p.want(as("other", "pw"), proxy.Forbidden, proxy.Forbidden)
	p.want(proxy.Viewer{Query: "token=" + p.users.issueToken("encoder", "pw", "")}, "", proxy.Forbidden)

	v := as("viewer", "pw")
	v.Protocol, v.Path, v.Publish = "rtmp", "/live/a", true
	if got := proxy.Refused(p.Check(t.Context(), &v, signedAt)).Detail; !strings.Contains(got, "publish permission") {
		t.Errorf("the encoder is shown %q", got)
	}

	o.Anonymous = PathPrefixes{"/live"}
	p = newAccessProbe(t, o)
	p.want(proxy.Viewer{}, "", proxy.Unauthorized)
	p.want(as("other", "pw"), "", proxy.Forbidden)
	p.want(as("encoder", "wrong"), proxy.Unauthorized, proxy.Unauthorized)
	o.Anonymous = PathPrefixes{"/live/b"}
	newAccessProbe(t, o).want(proxy.Viewer{}, proxy.Unauthorized, proxy.Unauthorized)
}

func TestAnonymousFromNeedsBothForwardedAddresses(t *testing.T) {
	c := &Authenticator{anonymous: &Grant{}, anonymousFrom: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}}
	for other, want := range map[string]bool{"::ffff:10.0.0.2": true, "192.0.2.1": false} {
		v := &proxy.Viewer{Addr: netip.MustParseAddrPort("10.0.0.1:1"), Otherwise: new(netip.MustParseAddr(other))}
		if got := c.canBeAnonymous(v); got != want {
			t.Errorf("with the other address %s: %v, want %v", other, got, want)
		}
	}
}

func TestJWTNeedsThePublishAction(t *testing.T) {
	for claims, want := range map[string]bool{
		`{}`:               false,
		`{"path":"/live"}`: false,
		`{"mediamtx_permissions":[{"action":"read"},{"action":"playback"}]}`:   false,
		`{"mediamtx_permissions":[{"action":"publish"}]}`:                      true,
		`{"mediamtx_permissions":[{"action":"publish","path":"live/a"}]}`:      true,
		`{"mediamtx_permissions":[{"action":"publish","path":"~^live/[ab]"}]}`: true,
		`{"mediamtx_permissions":[{"action":"publish","path":"live"}]}`:        false,
		`{"path":"/live","mediamtx_permissions":[{"action":"publish"}]}`:       true,
		`{"path":"/vod","mediamtx_permissions":[{"action":"publish"}]}`:        false,
	} {
		g, err := claimsOf(t, claims).grant("")
		proxytest.Must(t, err)
		err = g.Authorize(&proxy.Viewer{Protocol: "rtsp", Path: "/live/a", Publish: true}, time.Time{})
		if (err == nil) != want || want && isAuthorized(g, "rtsp", "/live/a") {
			t.Errorf("%s: %v, want publishing allowed: %v, and no viewing with that", claims, err, want)
		}
	}
}

func TestHookIsAskedForThePublishAction(t *testing.T) {
	var s *hookServer
	s = newHookServer(t, func(w http.ResponseWriter, _ *http.Request) {
		s.mu.Lock()
		defer s.mu.Unlock()
		var q hookRequest
		if json.Unmarshal([]byte(s.body), &q) != nil || q.Token != q.Action || q.Path != "live/a" {
			w.WriteHeader(http.StatusForbidden)
		}
	})
	p := newAccessProbe(t, Options{Hook: s.URL})
	for range 2 { // the second time from the cache
		p.want(proxy.Viewer{Query: "token=read"}, "", proxy.Forbidden)
		p.want(proxy.Viewer{Query: "token=publish"}, proxy.Forbidden, "")
	}
	down := Options{Hook: "http://" + proxytest.ClosedAddr(t), HookFailOpen: true}
	newAccessProbe(t, down).want(proxy.Viewer{}, "", proxy.AuthUnavailable)
}

func TestGrantForALadderCoversItsMembers(t *testing.T) {
	group := &proxy.LadderGroup{Ladders: []string{"/other", "/show"}, Members: []string{"/live/a", "/live/b"}}
	p := newAccessProbe(t, Options{Keys: proxytest.File(t, "keys", keysText)})
	with := func(c Claim) proxy.Viewer { return proxy.Viewer{Query: "token=" + signedToken(t, c), Ladder: group} }
	p.want(with(Claim{Path: "/show"}), "", proxy.Forbidden)
	p.want(with(Claim{Path: "/show", Publish: true}), proxy.Forbidden, "")
	p.want(with(Claim{Path: "/live/b", Publish: true}), proxy.Forbidden, proxy.Forbidden)

	v := &proxy.Viewer{Protocol: "http", Path: "/live/a.ts", Route: proxy.Route{Stream: "/live/a"}, Ladder: group}
	if a, _ := (&Grant{scope: PathPrefixes{"/show"}}).access(v, signedAt); !a.stream || a.file {
		t.Errorf("over HTTP: %+v, want only the stream", a)
	}
	if (&hookRequest{Path: "show"}).grant().Authorize(v, signedAt) == nil {
		t.Error("a hook's approval of the ladder covers a member")
	}
}
