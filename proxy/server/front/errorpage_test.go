package front

import (
	"net/http"
	"strconv"
	"strings"
	"testing"
)

func TestErrorPagesAreOnlyForBrowsers(t *testing.T) {
	t.Parallel()
	const browser, text = "text/html,application/xhtml+xml,*/*;q=0.8", "Refused: <b>\n"
	d := startFront(t, fakeHandler{http: func(w http.ResponseWriter, r *http.Request) {
		status, _ := strconv.Atoi(r.URL.Path[1:4])
		w.Header().Set("Retry-After", "5")
		if r.URL.RawQuery != "own" {
			http.Error(w, strings.TrimSpace(text), status)
			return
		}
		w.Header().Set("Content-Type", "text/html")
		w.WriteHeader(status)
		w.Write([]byte(text)) //nolint:errcheck // the client reports it
	}})
	f := func(target, accept string, want ...string) {
		t.Helper()
		res, body := d.sendHTTP(t, "GET "+target+" HTTP/1.1\r\nHost: edge\r\nAccept: "+accept+"\r\n\r\n").readHTTP()
		if res.Status[:3] != target[1:4] || res.Header.Get("Retry-After") != "5" {
			t.Errorf("%s: %s with %v", target, res.Status, res.Header)
		}
		isPage := res.Header.Get("Content-Security-Policy") != "" && strings.HasSuffix(body, "Refused: &lt;b&gt;\n")
		if want == nil && body != text || want != nil && !isPage {
			t.Errorf("%s for %s: %.200q", target, accept, body)
		}
		if strings.Contains(target, "embed") && strings.Contains(body, "home page") {
			t.Errorf("%s links to the home page", target)
		}
		for _, part := range want {
			if !strings.Contains(body, part) {
				t.Errorf("%s lacks %q", target, part)
			}
		}
	}
	f("/401", browser, "Sign-in required")
	f("/403", browser, "Access denied")
	f(`/404/cam/?token=a&b="`, browser, "Not found", `href="./../../?token=a&amp;b=&#34;"`)
	f("/403/cam/?embed&token=a", browser, "Access denied")
	f("/429", "text/html", "Limit reached")
	f("/404", "*/*")
	f("/404", "text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2") // Java
	f("/404?own", browser)
	f("/400", browser)
}
