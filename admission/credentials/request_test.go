package credentials

import (
	"strings"
	"testing"

	"weir/proxy"
	"weir/proxy/proxytest"
)

var testNames = []string{"token", "jwt"}

func TestParseToken(t *testing.T) {
	f := func(v proxy.Viewer, token string, header bool) {
		t.Helper()
		s, err := parseCredentials(&v, v.Query, testNames, "weir-token")
		if err != nil || s.token != token || s.tokenInHeader != header {
			t.Errorf("%+v: %q in the header %v, %v, want %q %v", v, s.token, s.tokenInHeader, err, token, header)
		}
	}
	query := func(protocol, q, token string) {
		t.Helper()
		f(proxy.Viewer{Protocol: protocol, Query: q}, token, false)
	}
	query("http", "token=x.y", "x.y")
	query("http", "jwt=x.y.z", "x.y.z")
	query("http", "a=1&token=x.y&b=2", "x.y")
	query("http", "token=&jwt=x", "x") // an empty value is ignored
	query("http", "token=x%2Ey", "x.y")
	query("http", "token=x%zz", "x%zz")
	query("http", "token=x/y", "x/y")
	query("http", "token", "")
	query("http", "", "")
	query("http", "TOKEN=x", "")
	query("http", "%74oken=x", "") // an escaped name is neither used nor stripped
	query("http", "mytoken=x&tokens=y", "")
	query("http", "a=token=x", "")
	query("rtsp", "token=x.y/trackID=0", "x.y")
	query("rtsp", "token=x.y/", "x.y")
	query("rtsp", "a=1&token=x.y/trackID=0", "x.y")
	query("rtsp", "token=/trackID=0", "")

	signed := signedToken(t, Claim{Path: "/a"})
	header := func(h, token string) {
		t.Helper()
		f(proxy.Viewer{Protocol: "http", Authorization: h}, token, token != "")
	}
	header("Bearer x.y.z", "x.y.z")
	header("bearer   x.y.z ", "x.y.z")
	header("Bearer", "")
	header("Bearer ", "")
	header(proxytest.BasicAuth("bob", "secret"), "")
	header(proxytest.BasicAuth("bob", "three.dotted.words"), "")
	header(proxytest.BasicAuth("bob", signed), signed)
	header(proxytest.BasicAuth(signed, ""), signed)
	header(proxytest.BasicAuth("", "eyJhbGciOiJFUzI1NiJ9.e30.c2ln"), "eyJhbGciOiJFUzI1NiJ9.e30.c2ln")
	header(proxytest.BasicAuth(signed, "eyJhbGciOiJFUzI1NiJ9.e30.c2ln"), "eyJhbGciOiJFUzI1NiJ9.e30.c2ln")
	header("Basic !", "")
	header("Negotiate "+strings.Repeat("x", 20000), "")

	cookie := func(c, q, token string) {
		t.Helper()
		f(proxy.Viewer{Protocol: "http", Cookie: c, Query: q}, token, false)
	}
	cookie("weir-token=x.y", "", "x.y")
	cookie(`a=1;weir-token="x.y" ; b=2`, "", "x.y")
	cookie("weir-token=x; weir-token=y", "", "x")
	cookie("weir-token", "", "")
	cookie("xweir-token=x", "", "")
	cookie("weir-token=x", "token=y", "y")
	cookie("weir-token=x", "token=", "x")
	f(proxy.Viewer{Protocol: "http", Cookie: "weir-token=x", Authorization: "Bearer y"}, "y", true)
	f(proxy.Viewer{Protocol: "http", Cookie: "weir-token=x", Authorization: proxytest.BasicAuth("bob", "secret")}, "x",
		false)
}

func TestParseBasic(t *testing.T) {
	f := func(header, user, password string, basic, digest bool) {
		t.Helper()
		s, err := parseCredentials(&proxy.Viewer{Authorization: header}, "", testNames, "")
		if err != nil || s.user != user || s.password != password || s.basic != basic || s.digest != digest {
			t.Errorf("%.60s: %+v %v", header, s, err)
		}
	}
	f(proxytest.BasicAuth("bob", "a:b"), "bob", "a:b", true, false)
	f("bAsIc  "+proxytest.BasicAuth("bob", "x")[6:], "bob", "x", true, false)
	f(proxytest.BasicAuth("", ""), "", "", true, false)
	f("Basic Ym9i", "", "", false, false) // "bob" without a colon
	f("Basic", "", "", false, false)
	f(proxytest.BasicAuth("bob", strings.Repeat("x", 4097)), "", "", false, false)
	f(`Digest username="bob"`, "", "", false, true)
	f(`Digest `+strings.Repeat("x", 8192), "", "", false, false)
	f("", "", "", false, false)
}

func TestParseCredentialsErrors(t *testing.T) {
	signed := signedToken(t, Claim{Path: "/a"})
	f := func(query, authorization string, want proxy.Reason) {
		t.Helper()
		_, err := parseCredentials(&proxy.Viewer{Protocol: "http", Query: query, Authorization: authorization},
			query, testNames, "c")
		if reasonOf(err) != want {
			t.Errorf("%.60s %.60s: %v, want %q", query, authorization, err, want)
		}
	}
	long := strings.Repeat("x", maxToken)
	f("token=x&token=y", "", proxy.BadRequest)
	f("token=x&token=x", "", proxy.BadRequest)
	f("token=x&a=b&jwt=y", "", proxy.BadRequest)
	f("token=x", "Bearer y", proxy.BadRequest)
	f("token=x", "Bearer x", proxy.BadRequest)
	f("token=x", proxytest.BasicAuth("bob", signed), proxy.BadRequest)
	f("token=x", proxytest.BasicAuth("bob", "secret"), "")
	f("token=x", "Bearer ", "")
	f("token="+long, "", "")
	f("token=x"+long, "", proxy.Unauthorized)
	f("", "Bearer "+long, "")
	f("", "Bearer x"+long, proxy.Unauthorized)
	f("token=x%0d%0aSet-Cookie:y", "", proxy.Unauthorized)
	f("token=x+y", "", proxy.Unauthorized)
	f("token=%c3%a9", "", proxy.Unauthorized)
}

// Parsed credentials are within their limits, and stripping leaves no token in the query or cookie.
func FuzzParseCredentials(f *testing.F) {
	f.Add("a=1&token=x.y&b", proxytest.BasicAuth("bob", "secret"), "weir-token=x", true)
	f.Add("token=x/trackID=0", "Bearer x", "", true)
	f.Add(" token=%20&& =&jwt", "Basic Og==", ";;=; weir-token", false)
	taken := &proxy.ConsumedCredentials{Parameters: testNames, Cookie: "weir-token"}
	f.Fuzz(func(t *testing.T, query, authorization, cookie string, rtsp bool) {
		v := &proxy.Viewer{Protocol: "http", Authorization: authorization, Cookie: cookie}
		if rtsp {
			v.Protocol = "rtsp"
		}
		s, err := parseCredentials(v, query, testNames, "weir-token")
		if err != nil && reasonOf(err) == "" {
			t.Errorf("%v is no refusal", err)
		}
		if err == nil && (len(s.token) > maxToken || strings.ContainsAny(s.token, "\r\n ") ||
			len(s.password) > maxLogin || len(s.user) > maxLogin) {
			t.Errorf("%q %q %q: %+v", query, authorization, cookie, s)
		}
		v.Authorization, v.Cookie = "", taken.StripCookie(cookie)
		if s, err := parseCredentials(v, taken.Strip(query), testNames, "weir-token"); err != nil || s.token != "" {
			t.Errorf("%q %q: %q %v is left", query, cookie, s.token, err)
		}
	})
}
