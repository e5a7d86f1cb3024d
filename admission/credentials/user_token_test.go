package credentials

import (
	"net/netip"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"weir/proxy"
	"weir/proxy/proxytest"
)

func TestUserTokenNeedsThePassword(t *testing.T) {
	store := func(line string) *userStore {
		o := &Options{Users: proxytest.File(t, "users", []byte(line)), Realm: "weir"}
		u, err := newUserStore(o, func() {}, proxytest.Logger(t))
		proxytest.Must(t, err)
		return u
	}
	line := func(password string) string {
		hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
		proxytest.Must(t, err)
		return "anna:" + string(hash)
	}
	isValid := func(u *userStore, token string) bool {
		_, err := u.token(t.Context(), token, netip.IPv6Loopback())
		return err == nil
	}
	anna := line("secret")
	u := store(anna)
	token := u.issueToken("anna", "secret", "")
	if !isValid(store(anna), token) || token != u.issueToken("anna", "secret", "") {
		t.Error("the token does not outlast a restart")
	}
	if isValid(store(line("new")), token) || isValid(store(strings.Replace(anna, "anna", "bob", 1)), token) {
		t.Error("the token outlasts the password or the user")
	}
	if isValid(u, u.issueToken("anna", "", "")) || isValid(u, userTokenPrefix) {
		t.Error("a token without the password is valid")
	}
}

func TestRedirectTokenOpensOneStream(t *testing.T) {
	p := newAccessProbe(t, Options{Users: proxytest.File(t, "users", []byte(htdigestLine("ann", "pw")))})
	type requests = []proxy.Viewer
	rtsp := func(path string) proxy.Viewer { return proxy.Viewer{Protocol: "rtsp", Path: path} }
	file := func(path string) proxy.Viewer { return proxy.Viewer{Protocol: "http", Method: "GET", Path: path} }
	live := func(stream, suffix string) proxy.Viewer {
		v := file(stream + suffix)
		v.Route = proxy.Route{Kind: proxy.RouteSegmented, Stream: stream, Suffix: suffix, Exists: true}
		return v
	}
	opens := func(token string, v proxy.Viewer) bool {
		v.Query = "token=" + token
		return p.Check(t.Context(), &v, signedAt) == nil && v.StreamCheck == nil
	}
	listToken := p.users.issueToken("ann", "pw", "")
	f := func(first proxy.Viewer, open, closed requests) {
		t.Helper()
		for _, login := range []string{proxytest.BasicAuth("ann", "pw"), "Bearer " + listToken} {
			v := first
			v.Authorization, v.CanRedirect = login, true
			proxytest.Must(t, p.Check(t.Context(), &v, signedAt))
			token := v.Grant.(*Grant).RedirectToken(&v)
			if (token == "") != (closed == nil) {
				t.Fatalf("%s: token %q", v.Path, token)
			}
			if token == "" {
				continue
			}
			for _, next := range append(open, first) {
				if !opens(token, next) {
					t.Errorf("the token for %s does not open %s", v.Path, next.Path)
				}
			}
			cut := token[:strings.LastIndex(token, "~")]
			for _, next := range closed {
				edited := cut + "~" + tokenEncoding.EncodeToString([]byte(next.Path))
				if opens(token, next) || opens(cut, next) || opens(edited, next) {
					t.Errorf("the token for %s opens %s", v.Path, next.Path)
				}
				if !opens(listToken, next) {
					t.Errorf("the token of a channel list does not open %s", next.Path)
				}
			}
		}
	}
	member := live("/hi", "/index.m3u8")
	member.Ladder = &proxy.LadderGroup{Ladders: []string{"/a"}}
	others := requests{rtsp("/b"), rtsp("/a/sub"), live("/ab", ".ts"), live("/a/sub", ".ts"), file("/b/1.ts")}
	f(rtsp("/a"), nil, others)
	f(live("/a", ".m3u8"), requests{live("/a", "/1.m4s"), member}, others)
	f(file("/a/master.m3u8"), requests{file("/a/720/index.m3u8"), file("/a/720/1.ts")}, others)
	f(file("/films/a.mp4"), nil, requests{file("/films/b.mp4")})
	f(file("/hls/a.m3u8"), requests{file("/hls/a-12.ts")},
		requests{file("/hls/b-12.ts"), file("/hls/a-2.m3u8"), file("/hls/a-2-12.ts"), live("/hls/a-2", ".flv")})
	f(file("/hls/main.m3u8"), nil, requests{file("/hls/b.m3u8")})
	f(file("/index.m3u8"), nil, others)

	v := file("/hls/a.m3u8")
	v.Query = "token=" + p.users.issueToken("ann", "pw", redirectScope(&v))
	proxytest.Must(t, p.Check(t.Context(), &v, signedAt))
	const mpd = `<MPD><Period><BaseURL>../d/</BaseURL><SegmentTemplate media="$RepresentationID$-$Number%03d$.m4s"/>
		<AdaptationSet><Representation id="v1"/></AdaptationSet></Period></MPD>`
	g := v.Grant.(*Grant)
	for token, paths := range map[string][2]string{
		g.TokenFor(v.Path, "v0.m3u8?a=b"):  {"/hls/v0.m3u8", "/hls/v1.m3u8"},
		g.TokenFor(v.Path, "../cam10.ts"):  {"/cam10.ts", "/cam20.ts"},
		g.TokenForMPD(v.Path, []byte(mpd)): {"/d/v1-007.m4s", "/d/v2-007.m4s"},
	} {
		if !opens(token, file(paths[0])) || opens(token, file(paths[1])) {
			t.Errorf("a listed file's token must open only the first of %q", paths)
		}
	}
}
