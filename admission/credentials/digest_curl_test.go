//go:build e2e

package credentials

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os/exec"
	"strings"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// curl can authenticate with Basic and Digest, also for a URL with escapes and a query.
func TestDigestCurl(t *testing.T) {
	proxytest.Need(t, "curl", "curl")
	t.Parallel()
	for what, u := range map[string]*userStore{
		"digest": newTestUsers(t, htdigestLine("ann", "open sesame")),
		"basic":  newTestUsers(t, bcryptLine(t, "ann", "open sesame")),
	} {
		s := httptest.NewServer(usersHandler(u))
		defer s.Close()
		f := func(want string, args ...string) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), proxytest.Timeout)
			defer cancel()
			args = append(args, "-sS", "-o", "/dev/null", "-w", "%{http_code}", s.URL+"/a/b%20c/?q=1&r=%2f")
			out, err := exec.CommandContext(ctx, "curl", args...).Output()
			if err != nil || string(out) != want {
				t.Errorf("%s: curl %q: %s, %v, want %s", what, args, out, err, want)
			}
		}
		digests := map[string]string{"digest": "200", "basic": "401"}[what]
		f("401")
		f(digests, "--digest", "-u", "ann:open sesame")
		f(digests, "--digest", "-u", "ann:open sesame", "-I")
		f("200", "--basic", "-u", "ann:open sesame")
		f("200", "--anyauth", "-u", "ann:open sesame")
		f("401", "--digest", "-u", "ann:sesame")
		f("401", "--basic", "-u", "ann:sesame")
		f("401", "--anyauth", "-u", "eve:open sesame")
	}
}

// usersHandler returns an HTTP handler that requires a login from u.
func usersHandler(u *userStore) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		path, err := proxy.CleanPath(r.URL.EscapedPath())
		v := &proxy.Viewer{
			Addr: netip.MustParseAddrPort(r.RemoteAddr), Protocol: "http", Method: r.Method, Path: path,
			Authorization: r.Header.Get("Authorization"),
		}
		if err == nil {
			err = usersCheck(r, u, v)
		}
		if err != nil {
			proxy.Refused(err).WriteHTTP(w)
		}
	})
}

func usersCheck(r *http.Request, u *userStore, v *proxy.Viewer) error {
	var err error = &proxy.Refusal{Reason: proxy.Unauthorized}
	name, password, basic := r.BasicAuth()
	switch {
	case strings.HasPrefix(v.Authorization, "Digest "):
		_, err = u.digest(v, time.Now())
	case basic:
		_, err = u.basic(r.Context(), basicLogin{name: name, password: password})
	}
	if err != nil && proxy.Refused(err).Challenges == nil {
		proxy.Refused(err).Challenges = u.challenges("http", time.Now(), v.Addr.Addr())
	}
	return err
}
