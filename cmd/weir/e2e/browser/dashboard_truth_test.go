//go:build e2e

package browser

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"weir/cmd/weir/internal/command/edge"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// startDashboard starts a node without an admin token, and opens its dashboard.
func startDashboard(t *testing.T, flags ...string) (dashboard, *edge.Node) {
	proxytest.Need(t, chromium, chromium)
	n := harness.StartNode(t, append([]string{
		"-http", "127.0.0.1:0", "-source-file", filepath.Join(t.TempDir(), "sources"), "-admission.shed-cpu=0",
	}, flags...)...)
	d := openDashboard(t, n, "")
	d.focus("Add source")
	return d, n
}

// run runs statements in the page.
func (d dashboard) run(script string) {
	d.t.Helper()
	d.eval(script+"; true", new(bool))
}

func (d dashboard) open(view string) { d.run(fmt.Sprintf(`location.hash = %q`, view)) }

// refresh saves the wait for the next poll.
func (d dashboard) refresh() { d.run(`dispatchEvent(new Event('refresh'))`) }

// expectNo waits until the element that selector names no longer shows text.
func (d dashboard) expectNo(selector, text string) {
	d.t.Helper()
	d.waitUntil(fmt.Sprintf(`!document.querySelector(%q).innerText.includes(%q)`, selector, text))
}

// click sends the nth click of a series to a control.
func (d dashboard) click(label string, n int) {
	d.t.Helper()
	d.focus(label)
	d.run(fmt.Sprintf(`document.activeElement.dispatchEvent(
		new MouseEvent('click', {detail: %d, bubbles: true, cancelable: true}))`, n))
}

func wantInAPI(t *testing.T, n *edge.Node, target, want string) {
	t.Helper()
	if got := callAPI(t, n, "GET", target, ""); !strings.Contains(got, want) {
		t.Errorf("%s: %s, want %s", target, got, want)
	}
}

func TestDashboardKeepsAPasswordOnlyForItsServer(t *testing.T) {
	t.Parallel()
	login := origintest.Options{User: "cam", Password: "s3cret"}
	camera, other := edgetest.Origin(t, login).URL(), edgetest.Origin(t, login).URL()
	d, n := startDashboard(t)
	callAPI(t, n, "PUT", "sources/door", `{"url":"`+camera+`/old","username":"cam","password":"s3cret"}`)
	saveAndPlay := func() {
		d.press("Save")
		d.focus("Edit")
		d.press("Edit")
		d.press("Test")
		d.expect("[aria-live]", "H.264")
	}
	d.open("#/source?path=/door")
	d.enter("url", camera+harness.LivePath)
	d.waitUntil(`document.forms[0].password.placeholder === 'unchanged'`)
	saveAndPlay()

	d.enter("url", other+harness.LivePath)
	d.waitUntil(`document.forms[0].password.placeholder === 'needed for the new server'`)
	d.press("Save")
	d.expect("form", "enter the password for the new server")
	wantInAPI(t, n, "sources/door", camera)
	d.enter("password", "s3cret")
	saveAndPlay()
	wantInAPI(t, n, "sources/door", other)
}

func TestDashboardSavesOnlyEditedFields(t *testing.T) {
	t.Parallel()
	d, n := startDashboard(t)
	closed := proxytest.ClosedAddr(t)
	callAPI(t, n, "PUT", "sources/door", `{"url":"rtsp://`+closed+`/1","always":true,"transport":"tcp"}`)
	d.open("#/source?path=/door")
	d.enter("name", "Door")
	callAPI(t, n, "PATCH", "sources/door", `{"always":false,"transport":"udp"}`)
	d.press("Save")
	d.press("Edit")
	wantInAPI(t, n, "sources/door", `"transport":"udp"`)
	wantInAPI(t, n, "sources/door", `"always":false`)
	d.click("always", 1)
	d.press("Save")
	d.expect("main", "always on")

	d.open("#/push?path=/door")
	d.enter("id", "out")
	d.enter("url", "rtmp://"+closed+"/live/1")
	d.press("Save")
	d.expect("tbody", "/door")
	d.press("Edit")
	d.enter("url", "rtmp://"+closed+"/live/2")
	callAPI(t, n, "PATCH", "pushes/out", `{"paused":true}`)
	d.press("Save")
	d.focus("Add push")
	wantInAPI(t, n, "pushes/out", `"paused":true`)
}

func TestDashboardReportsViewersOfARemovedSource(t *testing.T) {
	t.Parallel()
	d, n := startDashboard(t)
	source := `{"url":"` + edgetest.Origin(t, origintest.Options{}).URL() + harness.LivePath + `"}`
	for _, path := range []string{"50%25", "50%25/sub", "idle"} {
		callAPI(t, n, "PUT", "sources/"+path, source)
	}
	at := "rtsp://" + n.Front.RTSPAddr().String()
	viewer, neighbor := edgetest.Watch(t, at+"/50%25", "tcp"), edgetest.Watch(t, at+"/50%25/sub", "tcp")
	d.open("#/source?path=/idle")
	d.press("Remove")
	d.expectToast("Removed /idle.")
	d.open("#/source?path=/50%25")
	d.press("Remove")
	d.expectToast("Removed /50%, but it still has 1 viewer.")
	d.audit("unfinished action")
	d.press("Disconnect them")
	d.expectToast("Removed /50%.")
	proxytest.WaitFor(t, "the viewer is disconnected", func() bool { return viewer.Err() != nil })
	proxytest.Must(t, neighbor.Err())
}

func TestDashboardReportsWhatOutlastsAnUnban(t *testing.T) {
	t.Parallel()
	d, n := startDashboard(t, "-source", "/cam/door="+edgetest.Origin(t, origintest.Options{}).URL()+harness.LivePath)
	door := "rtsp://" + n.Front.RTSPAddr().String() + "/cam/door"
	edgetest.Watch(t, door, "tcp")
	id, _, _ := strings.Cut(strings.TrimPrefix(callAPI(t, n, "GET", "viewers", ""), `{"items":[{"id":"`), `"`)
	callAPI(t, n, "DELETE", "viewers/"+id+"?for=1h", "")
	callAPI(t, n, "PUT", "bans/192.0.2.1", "")
	d.press("Viewers")
	d.press("Unban")
	d.expectToast("Unbanned 192.0.2.1.")
	d.expect("#view", "No bans.")

	callAPI(t, n, "PUT", "bans/127.0.0.0/24", "")
	callAPI(t, n, "PUT", "bans/127.0.0.1", "")
	d.refresh()
	d.press("Unban")
	d.expectToast("The ban of 127.0.0.1 still applies to 127.0.0.0/24.")
	d.press("Unban 127.0.0.1")
	d.expectToast("still blocked from /cam/door")
	d.expect("#view", "Blocked after a disconnect")
	d.run(`[...document.querySelectorAll('#toast button')].find(b => b.textContent === 'Unblock').click()`)
	d.expectToast("Unblocked 127.0.0.1.")
	edgetest.Watch(t, door, "tcp")
}

func TestDashboardFiltersViewers(t *testing.T) {
	t.Parallel()
	d, n := startDashboard(t, "-admission.keys", linkKeys(t),
		"-source", "/cam/door="+edgetest.Origin(t, origintest.Options{}).URL()+harness.LivePath)
	_, token, _ := strings.Cut(callAPI(t, n, "POST", "tokens", `{"path":"/cam","user":"Ann","for":"1h"}`), `"token":"`)
	token, _, _ = strings.Cut(token, `"`)
	edgetest.Watch(t, "rtsp://"+n.Front.RTSPAddr().String()+"/cam/door?token="+token, "tcp")
	d.press("Viewers")
	for _, f := range [][3]string{ // the field, a text that misses, and one that matches
		{"path", "yard", " DOOR "}, {"address", "128.0.5.", " 127. "}, {"user", "bo", "ann"},
	} {
		d.enter(f[0], f[1])
		d.press("Filter")
		d.expect("#view", "No viewers.")
		d.enter(f[0], f[2])
		d.press("Filter")
		d.expectNo("#view", "No viewers.")
	}
}

func TestDashboardShowsAnAgentsDrainAndLoss(t *testing.T) {
	t.Parallel()
	keys := proxytest.File(t, "keys", []byte(strings.Repeat("5a", 32)))
	gossip, admin := proxytest.Host()+harness.GossipPort, proxytest.Host()+harness.AdminPort
	d, _ := startDashboard(t, "-cluster.listen", gossip, "-cluster.key-file", keys)
	origin := strings.TrimPrefix(edgetest.Origin(t, origintest.Options{}).URL(), "rtsp://")
	host, _, _ := strings.Cut(origin, ":") // the agent announces the origin at its own address
	agent := proxytest.Start(t, exec.Command(harness.Binary(t), "agent", "-admin", admin, "-rtsp", origin,
		"-cluster.listen", host+":0", "-cluster.name", "box", "-cluster.join", gossip, "-cluster.key-file", keys))
	tellAgent := func(flag string) {
		if out, err := exec.Command(harness.Binary(t), "agent", "-admin", admin, flag).CombinedOutput(); err != nil {
			t.Fatalf("agent %s: %s", flag, out)
		}
	}
	d.press("Origins")
	d.press("Drain")
	d.press("Resume")
	d.expectToast("Resumed " + origin)
	d.focus("Drain")

	tellAgent("-drain")
	d.press("Resume")
	d.expectToast("still drained by its agent box")
	d.expect("#toast", "weir agent -ready")
	d.expect("tbody", "by its agent")
	tellAgent("-ready")
	d.expectNo("tbody", "draining")
	d.expect("tbody", "%")
	d.expectNo("tbody", "agent lost")

	agent.Kill()
	d.expect("tbody", "agent lost")
	d.expectNo("tbody", "%")
	d.press("Overview")
	d.expect(".problems", "Origin "+origin)
}

func TestDashboardTellsARejectedTokenFromAnOutage(t *testing.T) {
	proxytest.Need(t, chromium, chromium)
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{}).URL()
	start := func(token string) http.Handler {
		n := harness.StartNode(t, "-admin.token", token, "-origin", origin, "-admission.shed-cpu=0")
		return httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: n.Admin.Addr().String()})
	}
	first, second := start("t0ken"), start("0ther")
	var current atomic.Pointer[http.Handler]
	current.Store(&first)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		(*current.Load()).ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	d := dashboard{openTab(t, "about:blank")}
	d.call("Emulation.setFocusEmulationEnabled", map[string]bool{"enabled": true}, new(any))
	d.call("Page.navigate", map[string]string{"url": strings.Replace(server.URL, "//", "//me:t0ken@", 1)}, new(any))
	serve := func(h http.Handler, state string) {
		t.Helper()
		current.Store(&h)
		d.refresh()
		d.expect("#node", state)
	}
	d.expect("main", "No problems.")

	// A headless browser has no login prompt, behind which another one would hold back the response.
	var hasPrompted atomic.Bool
	serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		res := httptest.NewRecorder()
		second.ServeHTTP(res, r)
		if strings.Contains(r.URL.Path, "/api/") && len(res.Header().Values("WWW-Authenticate")) > 1 {
			hasPrompted.Store(true)
		}
		maps.Copy(w.Header(), res.Header())
		w.WriteHeader(res.Code)
		w.Write(res.Body.Bytes())
	}), "signed out")
	d.expect("#error", "rejected the admin token")
	d.expectNo("main", "No problems.")
	d.focus("Sign in")
	if hasPrompted.Load() {
		t.Error("a request of the page has asked for a login prompt")
	}
	current.Store(&first)
	d.press("Sign in")
	d.expect("#node", "ready")

	var reset, badGateway http.Handler
	reset = http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	badGateway = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) })
	for _, down := range []http.Handler{reset, badGateway} {
		d.press("Overview")
		serve(first, "ready")
		d.expect("main", "No problems.")
		d.waitUntil(`document.title === 'Overview · Weir'`)
		serve(down, "down")
		d.expectNo("main", "No problems.")
		for _, view := range []string{"Overview", "Viewers", "Cluster", "Edge"} {
			d.press(view)
			d.expect("nav [aria-current]", view)
			d.waitUntil(`document.title === 'Edge down · Weir' && !/\bready\b/.test(document.body.innerText)`)
			d.expect("#error", "does not respond")
		}
	}
	d.run(`document.getElementById('view').style.height = '5000px'; scrollTo(0, 4000)`)
	d.waitUntil(`scrollY > 0 && document.getElementById('error').getBoundingClientRect().top >= 0`)

	serve(first, "ready")
	d.waitUntil(`document.title === 'Edge · Weir'`)
	current.Store(&badGateway)
	d.run(`Object.defineProperty(document, 'hidden', {value: true, configurable: true});
		document.dispatchEvent(new Event('visibilitychange'))`)
	d.waitUntil(`document.title === 'Edge down · Weir' && delete document.hidden`)

	// The error of one view is no outage.
	serve(first, "ready")
	d.open("#/source?path=/none")
	d.expect("#error", "this path has no source")
	d.expect("#node", "ready")
}

func TestDashboardDropsAPurgedObjectFromALargeCache(t *testing.T) {
	t.Parallel()
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "public, max-age=3600")
		fmt.Fprint(w, "x")
	}))
	t.Cleanup(origin.Close)
	d, n := startDashboard(t, "-origin", origin.URL)
	base := "http://" + n.Front.HTTPAddr().String()
	statusOf(t, base+"/a/first.jpg")
	d.press("Cache")
	d.expect("tbody", "/a/first.jpg")
	d.expectNo("#view", "too large")
	for i := range 1010 {
		statusOf(t, fmt.Sprintf("%s/b/%d.jpg", base, i))
	}
	d.refresh()
	d.expect(".tiles", "1,011")
	d.enter("value", "/a/")
	d.press("Purge")
	d.expectToast("purged on this edge: 1.")
	d.expectNo("tbody", "/a/first.jpg")
	d.expect("#view", "too large to list continuously")
	d.enter("value", "/b/*")
	d.press("Purge")
	d.expectToast("no wildcard")
}

func TestDashboardMakesOneLinkAndDropsItWhenRevoked(t *testing.T) {
	t.Parallel()
	d, n := startDashboard(t, "-admission.keys", linkKeys(t), "-publish", "/live/")
	d.open("#/stream?path=/live/100%25")
	d.enter("user", "ann")
	d.run(`posts = 0; (real => fetch = (url, o) => (posts += o?.method === 'POST', real(url, o)))(fetch)`)
	d.run(`(form => { form.requestSubmit(); form.requestSubmit() })(document.activeElement.form)`)
	d.expect("main", "New signed link for ann")
	d.click("Create", 2) // as if the response had come between the clicks
	d.waitUntil(`posts === 1`)
	wantInAPI(t, n, "tokens", `"total":1`)
	d.expect("main", "also opens every path below it")
	d.expect("main", "these URLs get 401")
	d.waitUntil(`document.getElementById('error').hidden`)

	revoke := func(user string) {
		t.Helper()
		d.waitUntil(fmt.Sprintf(`[...document.querySelectorAll('tr')].find(row => row.cells[0].textContent === %q)
			.querySelector('button').click() ?? true`, user))
	}
	d.enter("user", "bob")
	d.click("Create", 1)
	d.expect("main", "New signed link for bob")
	revoke("ann")
	d.expect(`[aria-label="Links and keys table"]`, "revoked")
	d.expect("main", "New signed link for bob")
	revoke("bob")
	d.expectNo("main", "Copy it now")

	d.enter("user", strings.Repeat("n", 300))
	d.press("Create")
	d.expectToast("at most 256 bytes")
}

func TestDashboardOffersTheURLsOfACachedStream(t *testing.T) {
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	t.Parallel()
	dir := t.TempDir()
	harness.RunFFmpeg(t, dir, "-i", harness.ClipPath(), "-c", "copy", "-hls_playlist_type", "vod", "main.m3u8")
	origin := httptest.NewServer(http.StripPrefix("/hls/tv", http.FileServer(http.Dir(dir))))
	t.Cleanup(origin.Close)
	d, n := startDashboard(t, "-admission.keys", linkKeys(t), "-origin", origin.URL)
	playFirstFrames(t, "http://"+n.Front.HTTPAddr().String()+"/hls/tv/main.m3u8?token="+signLink(t, n, "/hls").Token)
	d.open("#/stream?path=/hls/tv")
	d.enter("user", "ann")
	d.press("Create")
	d.expect("main", "Copy it now")
	var urls []string
	d.eval(`[...document.querySelectorAll('[role=status] code')].map(code => code.textContent)`, &urls)
	if len(urls) != 1 {
		t.Fatalf("the dashboard offers %q, want only the playlist", urls)
	}
	playFirstFrames(t, urls[0])
}

func TestDashboardNamesThePackagerAndItsSpares(t *testing.T) {
	t.Parallel()
	d, _ := startDashboard(t)
	d.run(`window.added = {
		'streams/show': {packager: '<i>b</i>', spares: ['a', '<i>c</i>']},
		'streams/alone': {packager: 'b'},
		'cluster': {enabled: true, nodes: [
			{name: 'a', state: 'draining', pulls: [{stream: '/show', packager: 'former'}]},
			{name: 'b', state: 'draining', pulls: [{stream: '/show', packager: 'b', spares: ['a', '<i>c</i>']}]},
			{name: 'd', state: 'draining', pulls: [{stream: '/show', peer: 'a'}]},
		]},
	};
	const fetchFromEdge = fetch;
	window.fetch = async (url, options) => {
		const response = await fetchFromEdge(url, options), fields = added[url.split(/api.v1.|[?]/)[1]];
		return fields ? Response.json({...await response.json(), ...fields}) : response;
	}`)
	d.open("#/stream?path=/show")
	d.expect("main", "Packager\n<i>b</i>\nSpares\na, <i>c</i>")
	d.open("#/stream?path=/alone")
	d.expect("main", "Packager\nb\nSpares\nnone")
	d.open("#/stream?path=/other")
	d.expect("main", "No stream is configured")
	d.expectNo("main", "Spares")
	d.open("#/cluster")
	d.expect("main", "\tb\ta, <i>c</i>\td (from a)")
}
