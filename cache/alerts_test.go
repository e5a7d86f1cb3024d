package cache

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"

	"weir/cache/internal/offload"
)

// watch requests four segments for each of five viewers. In target and header, V stands for a secret of the viewer, and
// N for the number of the segment.
func (r *testCache) watch(target, header string) {
	for v := range 5 {
		for n := range 4 {
			expand := strings.NewReplacer("V", fmt.Sprint("good", v), "N", fmt.Sprint(n)).Replace
			headers := []string{clientHeader, fmt.Sprint("192.0.2.", v), "User-Agent", "player"}
			r.expect(r.get(expand(target), append(headers, strings.Fields(expand(header))...)...), 200, "*", "")
			synctest.Wait()
		}
	}
}

func TestAlertOnStreamsThatAreHardlyShared(t *testing.T) {
	for _, c := range []struct{ target, header, directives, cause, rule string }{
		{target: "12/30/N.ts?token=V&v=1", cause: "parameter token", rule: "credential=token"},
		{target: "N.ts?md5=V&e=V", header: "Cookie _ga=V", cause: "parameter md5", rule: "credential=e,credential=md5"},
		{target: "N.ts?session=V", directives: "private, no-cache", cause: "private", rule: "credential=session"},
		{target: "N.ts", header: "Cookie id=V;site=a", cause: "cookie id", rule: "credential=cookie:id"},
		{target: "N.ts", header: "Authorization V", cause: "Authorization", rule: "credential=header:Authorization"},
		{target: "N.ts?token=V", directives: "no-store", cause: "no-store"},
		{target: "N.ts?V", cause: "the query"},
		{target: "good-N.ts", directives: "private", cause: "private"},
		{target: "segment.ts?id=V&n=N", cause: "parameter n"},
		{target: "good-N.ts?token=V"}, // shared
		{target: "V-N.ts?key=V"},      // each viewer has a title of its own
		{target: "N.ts?lang=V"},
		{target: "N.ts?camera=V"},
	} {
		t.Run(c.target+c.header, func(t *testing.T) {
			inBubble(t, func(t bubble) {
				r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
					if !isGood(req) {
						w.WriteHeader(http.StatusForbidden)
					}
					if req.URL.Path == "/tv/good.m3u8" {
						serveText("#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXTINF:2,\n12/30/0.ts\n"+ruleEnd)(w, req)
						return
					}
					serveText("media"+req.URL.Query().Get("camera"), "Cache-Control", c.directives)(w, req)
				})
				r.get("/tv/good.m3u8")
				r.watch("/tv/"+c.target, c.header)
				text := ""
				for _, a := range r.Alerts() {
					text += a.Message
				}
				rule := strings.Trim(regexp.MustCompile(`'.*'`).FindString(text), "'")
				isRight := strings.Contains(text, c.cause) && strings.TrimPrefix(rule, "/tv/#") == c.rule
				if !isRight || (text == "") != (c.cause == "") || strings.Contains(text, "good") {
					t.Fatalf("got %q", text)
				}
				if rule == "" {
					return
				}
				r.setRules(rule)
				before := r.fills("")
				r.watch("/tv/"+c.target, c.header)
				if n := r.fills("") - before; n > 4 || r.Alerts() != nil {
					t.Errorf("with the advised rule: %d fills, and %v", n, r.Alerts())
				}
			})
		})
	}
}

func TestAlertsAreBoundedAndExpire(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, serveText("media"))
		for n := range offload.MaxStreams + 2 {
			r.watch(fmt.Sprintf("/%d/N.ts?key=V", n), "")
		}
		listed := len(r.Alerts())
		pass(offload.Window)
		if left := len(r.Alerts()); listed != offload.MaxStreams || left != 0 {
			t.Errorf("%d alerts, and %d later", listed, left)
		}
	})
}
