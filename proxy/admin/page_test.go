package admin

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// Sample statuses, limited to the fields that the status page reads.
const (
	splitterJSON = `{"feeds": [
		{"path": "/live/clock", "state": "up", "since_s": 10, "origin": "10.0.0.1:554",
			"tracks": "H264", "in_bytes": 5000000, "watching": 12},
		{"path": "/film/near/2", "state": "up", "since_s": 10, "origin": "films",
			"tracks": "H264", "in_bytes": 1000000, "watching": 3, "position_s": 754.2, "saved": 2},
		{"path": "/live/door", "state": "away", "since_s": 3, "in_bytes": 7, "watching": 1}]}`
	originsJSON = `{"origins": [
		{"name": "10.0.0.1:554", "scheme": "rtsp", "state": "up", "sessions": 1},
		{"name": "10.0.0.2:80", "scheme": "http", "state": "down", "reason": "connection refused"},
		{"name": "10.0.0.7:554", "scheme": "rtsp", "path": "/cam/7", "state": "up",
			"trouble": "refuses the password", "trouble_since": %q}]}`
	admissionJSON = `{"viewers": 13, "viewers_rtsp": 11, "viewers_http": 2,
			"sent_bits_per_second": 52000000, "refused_total": {"full": 3, "forbidden": 4}}`
	cacheJSON = `{"hits": 90, "stale": 3, "misses": 7, "objects": 5, "ram_used": 1048576, "ram_limit": 536870912}`
)

func fetchPage(t *testing.T, query string, parts ...NamedPart) string {
	t.Helper()
	res := get200(t, start(t, Options{}, config(parts...)), "/"+query)
	if ct := res.header.Get("Content-Type"); ct != "text/html; charset=utf-8" {
		t.Errorf("Content-Type = %q", ct)
	}
	return res.body
}

// expectInOrder checks that body contains the strings in the given order.
func expectInOrder(t *testing.T, body string, wants ...string) {
	t.Helper()
	rest := body
	for _, want := range wants {
		_, after, ok := strings.Cut(rest, want)
		if !ok {
			t.Errorf("%s is missing or out of order", want)
			continue
		}
		rest = after
	}
}

// The page lists problems first, and then streams, origins, the cache and admission.
func TestPage(t *testing.T) {
	since := time.Now().Add(-time.Minute)
	body := fetchPage(t, "",
		NamedPart{"splitter", fakePart{status: json.RawMessage(splitterJSON)}},
		NamedPart{
			"origins", fakePart{
				status: json.RawMessage(fmt.Sprintf(originsJSON, since.Format(time.RFC3339))),
				ready:  proxy.DegradedError("no origin for http /"),
			},
		},
		NamedPart{"admission", fakePart{status: json.RawMessage(admissionJSON)}},
		NamedPart{
			"cache", fakePart{
				status: json.RawMessage(cacheJSON), ready: proxy.DegradedError("nothing can be written to /disk"),
			},
		})
	if dir := os.Getenv("ADMIN_PAGE_DIR"); dir != "" { // for viewing the page in a browser
		if err := os.WriteFile(dir+"/page.html", []byte(body), 0o644); err != nil {
			t.Error(err)
		}
	}
	expectInOrder(t, body, `<title>weir: 3 problems</title>`, `>3 problems</span>`,
		`<li>cache: nothing can be written to /disk.</li>`,
		`<li>Origin 10.0.0.2:80 is down: connection refused.</li>`,
		`<li>Camera /cam/7 refuses the password since `+since.Format("15:04")+`.</li>`,
		`type="search"`, `Streams <small>4</small>`,
		`<tr class="bad"><th scope="row">/live/door<small>away for 3 s</small></th><td class="number">1</td>`,
		`<tr class="bad"><th scope="row">/cam/7<small>refuses the password`,
		`<tr><th scope="row"><video data-src="splitter/picture/live/clock" `+
			`muted autoplay playsinline aria-hidden="true">`+
			`</video>/live/clock<small>from 10.0.0.1:554, H264</small></th>`+
			`<td class="number">12</td><td class="number">4 Mbit/s</td>`,
		`/film/near/2<small>from films, H264, 12m 34s into the video, upstream streams saved: 2</small></th>`+
			`<td class="number">3</td>`,
		`Origins <small>2</small>`, `10.0.0.2:80<small>is down: connection refused`,
		`93 % of requests`, `Memory: 1 MiB of 512 MiB.`,
		`13 viewers are connected, 11 over RTSP and 2 over HTTP. Egress: 52 Mbit/s.`, `7 requests were refused`)
	if strings.Contains(body, "cache: no origin") || strings.Contains(body, "origins: no origin") {
		t.Error("an origin's problem is listed twice")
	}
	if all := fetchPage(t, "", NamedPart{"splitter", fakePart{}}); !strings.Contains(all, "No problems.") ||
		!strings.Contains(all, "<title>weir: ready</title>") {
		t.Error("the page does not show a healthy node")
	}
}

// Paths come from viewers and error texts from origins, so both must be escaped.
func TestPageEscapes(t *testing.T) {
	const evil = `</th></script><script>alert(1)</script><img src=x onerror="alert(2)">'"&{{.}}`
	status := map[string]any{"feeds": []any{map[string]any{
		"path": evil, "tracks": evil, "origin": evil, "state": evil,
	}}}
	origins := map[string]any{"origins": []any{map[string]any{"name": evil, "state": "down", "reason": evil}}}
	body := fetchPage(t, "?q=%3Cscript%3Ealert", NamedPart{"splitter",
		fakePart{status: status, ready: proxy.DegradedError(evil)}}, NamedPart{"origins", fakePart{status: origins}})
	if strings.Contains(body, "<script>alert") || strings.Contains(body, "<img") ||
		strings.Contains(body, `"alert(2)"`) {
		t.Errorf("a hostile string reached the page:\n%s", body)
	}
	if n := strings.Count(body, "<script"); n != 1 {
		t.Errorf("%d scripts on the page, want its own", n)
	}
	if !strings.Contains(body, "&lt;script&gt;alert(1)&lt;/script&gt;") {
		t.Error("the hostile string is not shown as text")
	}
}

// The Content-Security-Policy allows only the page's own script, and the page loads nothing from other hosts.
func TestPagePolicy(t *testing.T) {
	res := get200(t, start(t, Options{}, config()), "/")
	_, script, _ := strings.Cut(res.body, "<script>")
	script, _, ok := strings.Cut(script, "</script>")
	sum := sha256.Sum256([]byte(script))
	want := "script-src 'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "';"
	if csp := res.header.Get("Content-Security-Policy"); !ok || !strings.Contains(csp, want) {
		t.Errorf("Content-Security-Policy = %q, want %s", csp, want)
	}
	if strings.Contains(res.body, "http://") || strings.Contains(res.body, "https://") ||
		strings.Contains(res.body, " src=") {
		t.Error("the page refers to other hosts")
	}
	if !strings.Contains(res.body, `<noscript><meta http-equiv="refresh"`) {
		t.Error("without scripts the page does not refresh")
	}
}

// With thousands of streams the page stays small, and a search still finds each.
func TestPageLimitsRows(t *testing.T) {
	var feeds []any
	for i := range 5000 {
		feeds = append(feeds, map[string]any{
			"path": fmt.Sprintf("/cam/%04d", i), "state": "up", "origin": "10.0.0.1:554",
			"tracks": strings.Repeat("é", 300), "watching": i % 7,
		})
	}
	part := NamedPart{"splitter", fakePart{status: map[string]any{"feeds": feeds}}}
	body := fetchPage(t, "", part)
	if n := strings.Count(body, `scope="row"`); n != maxRows || len(body) > 300_000 {
		t.Errorf("%d rows and %d bytes, want %d and 300000 at most", n, len(body), maxRows)
	}
	expectInOrder(t, body, `Streams <small>5000</small>`, `4800 more`)
	found := fetchPage(t, "?q=CAM/4711", part)
	expectInOrder(t, found, `value="CAM/4711"`, `Streams <small>1</small>`, `/cam/4711<small>`)
}

func TestPageCacheIsBounded(t *testing.T) {
	a := newAdmin(Options{}, config(), proxytest.NewPipeListener())
	for i := range 2 * maxCachedPages {
		_, err := a.renderPage(fmt.Sprint("search", i))
		proxytest.Must(t, err)
	}
	if n := len(a.page.cache); n > maxCachedPages {
		t.Errorf("%d pages are cached, want at most %d", n, maxCachedPages)
	}
}

func TestPageToleratesAnyStatus(t *testing.T) {
	for _, status := range []string{
		`null`, `{}`, `"fine"`, `[{"a":1}]`, `{"feeds":7}`, `{"feeds":[null,{"path":3}]}`, `not json`,
	} {
		if body := fetchPage(t, "", NamedPart{"splitter",
			fakePart{status: json.RawMessage(status)}}); !strings.Contains(body, "Streams <small>") {
			t.Errorf("page of %s has no streams", status)
		}
	}
}

// A feed's bit rate is measured between two snapshots.
func TestRates(t *testing.T) {
	p := newStatusPage()
	f := func(received uint64, elapsed time.Duration, want float64) {
		t.Helper()
		p.snapshot = &statusPageModel{}
		p.snapshot.Splitter.Feeds = []feedStatus{{Path: "/a", Since: 100, Received: received}}
		if p.updateRates(elapsed); p.rates["/a"] != want {
			t.Errorf("%v after %v, want %v", p.rates["/a"], elapsed, want)
		}
	}
	f(1000, time.Hour, 80)
	f(3000, 2*time.Second, 8000)
	f(100, 2*time.Second, 8) // the feed has restarted
}

func TestChartsKeepLastHour(t *testing.T) {
	var h trafficHistory
	if h.charts() != nil {
		t.Error("a chart of nothing")
	}
	for i := range maxSamples + 5 {
		h.add(float64(i), 1e6)
	}
	c := h.charts()
	if len(c) != 2 || strings.Count(c[0].Points, ",") != maxSamples || c[0].Now != "124" ||
		c[1].Text != "Sent to viewers in the last hour: at most 1 Mbit/s, now 1 Mbit/s" {
		t.Errorf("charts %+v", c)
	}
}

func TestFormatting(t *testing.T) {
	f := func(got, want string) {
		t.Helper()
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	f(formatBitRate(999), "999 bit/s")
	f(formatBitRate(3999000), "4 Mbit/s")
	f(formatBitRate(12.5e9), "12.5 Gbit/s")
	f(formatUsage(1536, 1<<30), "1.5 KiB of 1 GiB")
	f(formatUsage(1, 0), "")
	f(formatDuration(0), "0 s")
	f(formatDuration(61), "1m 1s")
	f(formatDuration(7265), "2h 1m")
	f(formatDuration(100000), "1d 3h")
}

// The page has buttons for viewers, bans, origins and the node itself.
func TestPageActions(t *testing.T) {
	responses := map[string]string{
		"/viewers": `{"viewers": [{"id": "7f", "address": "192.0.2.7", "user": "ann",
			"path": "/live/door", "protocol": "rtsp"}], "total": 70}`,
		"/bans":  `{"bans": [{"address": "2001:db8::/64", "left_s": 60, "by": "operator"}]}`,
		"/drain": `{"draining": true}`,
	}
	gate := adminerPart{pages: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, responses[r.URL.Path])
	})}
	origins := fakePart{status: json.RawMessage(
		`{"origins": [{"name": "a b:80", "state": "up"}, {"name": "c:80", "state": "up", "word": "draining"}]}`)}
	expectInOrder(t, fetchPage(t, "", NamedPart{"admission", gate}, NamedPart{"origins", origins}),
		`data-method="PUT" data-path="origins/drain/a%20b:80" data-sure="Stop sending new viewers to a b:80?">drain<`,
		`data-method="DELETE" data-path="origins/drain/c:80" data-sure="">undrain<`,
		`Viewers <small>70</small>`, `/live/door<small>192.0.2.7, ann over rtsp`,
		`data-method="DELETE" data-path="admission/viewers/7f" data-sure="Disconnect 192.0.2.7, ann?">disconnect<`,
		`data-method="PUT" data-path="admission/bans/192.0.2.7"`, `69 more`,
		`2001:db8::/64<small>by an operator, for another 1m 0s`,
		`data-path="admission/bans/2001:db8::/64" data-sure="">unban<`,
		`data-path="admission/drain" data-sure="">undrain this node<`,
		`data-path="cache/purge"`, `<option selected>info</option>`)
}

func TestPageShowsStreamProblems(t *testing.T) {
	snap := &statusPageModel{}
	snap.Splitter.Feeds = []feedStatus{
		{Path: "/cam", State: "up", Origin: "a", Problem: "no keyframe", Warnings: []string{"no audio"}},
	}
	if got := new(Admin).problems(snap, nil); len(got) != 1 || got[0] != "Stream /cam: no keyframe." {
		t.Errorf("problems %q", got)
	}
	if got := snap.streamRows(nil)[0]; !got.Bad || got.Note != "from a; no audio" {
		t.Errorf("row %+v", got)
	}
}
