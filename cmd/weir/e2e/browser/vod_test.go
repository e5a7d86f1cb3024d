//go:build e2e

package browser

import (
	"fmt"
	"strings"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// The VOD page resumes buffering after a seek forward that is immediately followed by a seek back.
func TestVODPageSeeksBack(t *testing.T) {
	proxytest.Need(t, chromium, chromium)
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	t.Parallel()
	dir := t.TempDir()
	harness.RunFFmpeg(t, dir, "-i", harness.ClipPath(), "-c", "copy", "-bsf:a", "aac_adtstoasc", "clip.mp4")
	harness.RunFFmpeg(t, dir, "-stream_loop", "-1", "-i", "clip.mp4", "-t", "300", "-c", "copy", "-hls_playlist_type",
		"vod", "movie.m3u8")
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-splitter.udp", "", "-vod",
		"/movie="+harness.StartCountingOrigin(t, &harness.FileOrigin{Dir: dir}).URL+"/movie.m3u8")
	page := openTab(t, "http://"+n.Front.HTTPAddr().String()+"/movie/")
	loaded := func(want float64) {
		t.Helper()
		proxytest.WaitFor(t, "the start of the asset to be buffered", func() bool {
			var to float64
			page.eval("(v => v?.buffered.length ? v.buffered.end(0) : 0)(document.querySelector('video'))", &to)
			return to > want
		})
	}
	loaded(20)
	page.eval(`(async v => {
		v.currentTime = 200;
		await new Promise(done => v.addEventListener('seeking', done, { once: true }));
		v.currentTime = 19;
		return true;
	})(document.querySelector('video'))`, new(bool))
	loaded(45)
}

// On a slow device, the player's timer may run between a seek and its event.
func TestVODPageKeepsASeekOnASlowCPU(t *testing.T) {
	proxytest.Need(t, chromium, chromium)
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	t.Parallel()
	dir := t.TempDir()
	harness.RunFFmpeg(t, dir, strings.Fields("-f lavfi -i color=s=64x64:r=5 -t 600 -g 10 -c:v libx264 film.ts")...)
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-vod", "/vod/*="+dir+"/*.ts")
	page := openTab(t, "http://"+n.Front.HTTPAddr().String()+"/vod/film/")
	page.waitUntil(`window.video = document.querySelector('video')`)
	const isSettled = "video.readyState > 2 && !video.seeking"
	page.waitUntil(isSettled)
	page.call("Emulation.setCPUThrottlingRate", map[string]int{"rate": 6}, new(any))
	for want := 550; want > 100; want -= 110 {
		// The busy loop makes the timer due before the event.
		page.eval(fmt.Sprintf(`new Promise(done => setTimeout(() => {
			video.pause();
			for (const until = Date.now() + 150; Date.now() < until;);
			scheduler.postTask(() => { video.currentTime = %d; done(true); }, { priority: 'user-blocking' });
		}))`, want), new(bool))
		page.waitUntil(isSettled)
		var got int
		page.eval("Math.round(video.currentTime)", &got)
		if got != want {
			t.Errorf("the seek to %d s has ended at %d s", want, got)
		}
	}
}

// The page plays the dialog of a film with AC-3 after a seek, and goes on without it when the conversion fails.
//
//e2e:realtime
func TestVODPagePlaysConvertedAudio(t *testing.T) {
	proxytest.Need(t, chromium, chromium)
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	t.Parallel()
	dir := t.TempDir()
	harness.RunFFmpeg(t, dir, strings.Fields("-f lavfi -i color=s=64x64:r=5 -f lavfi -i sine=1000:r=48000 -t 120 "+
		"-g 10 -af pan=5.1(side)|FC=c0 -c:a ac3 film.mp4")...)
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-splitter.audio-conversions=-1", "-vod", "/vod/*="+dir+"/*.mp4")
	page := openTab(t, "http://"+n.Front.HTTPAddr().String()+"/vod/film/")
	await := func(script string) {
		t.Helper()
		proxytest.WaitFor(t, script, func() (ok bool) {
			page.eval("(v => {"+script+"})(document.querySelector('video'))", &ok)
			return ok
		})
	}
	await(`return v?.readyState > 0`)
	await(`const context = new AudioContext({ sampleRate: 32000 });
		window.analyser = new AnalyserNode(context, { fftSize: 64 });
		context.createMediaElementSource(v).connect(analyser).connect(context.destination);
		v.currentTime = 100; v.play(); return true`)
	await(`const levels = new Float32Array(32), binOfTone = 2;
		analyser.getFloatFrequencyData(levels);
		return v.currentTime > 100.5 && levels[binOfTone] > -60 && levels[binOfTone] === Math.max(...levels)`)
	await(`const real = fetch, refuse = async () => new Response('audio conversion has failed', { status: 503 });
		window.fetch = (url, options) => url.includes('-aac') ? refuse() : real(url, options);
		v.currentTime = 50; return true`)
	await(`return v.currentTime > 50.5 && document.getElementById('conversion').textContent.includes('has failed')`)
}

//e2e:realtime
func TestVODPagePlaysConvertedAudioWithoutVideo(t *testing.T) {
	needBrowser(t)
	t.Parallel()
	dir := t.TempDir()
	harness.RunFFmpeg(t, dir, strings.Fields("-f lavfi -i sine=1000:r=48000 -t 60 -c:a pcm_s16le tone.mov")...)
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-splitter.audio-conversions=-1", "-vod", "/vod/*="+dir+"/*")
	page := openTab(t, "http://"+n.Front.HTTPAddr().String()+"/vod/tone.mov/")
	page.waitUntil("document.querySelector('video')?.readyState > 0")
	page.eval("document.querySelector('video').play(), true", new(bool))
	page.waitUntil(hearsBeep)
}

// startVODEdge runs an edge in front of an MP4 origin. at is the asset's URL, with a trailing slash.
func startVODEdge(t testing.TB) (origin *harness.CountingOrigin, at string) {
	t.Helper()
	origin, title := harness.MP4Origin(t)
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-splitter.udp", "", "-vod", title)
	return origin, "http://" + n.Front.HTTPAddr().String() + "/cinema/movie/"
}

// An MP4 file plays and seeks in hls.js and dash.js, and the origin gets one request per slice.
func TestVODPlaysAsHLSAndDASH(t *testing.T) {
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	needBrowser(t)
	t.Parallel()
	origin, edge := startVODEdge(t)
	wall := &playerGrid{reports: make(chan namedReport, 1000), latest: map[string]*playerReport{}}
	wall.add("hls.js", "hls", edge+"index.m3u8?token=page", 0.7)
	wall.add("dash.js", "dash", edge+"manifest.mpd?token=page", 0.7)
	startChromium(t, wall.serve(t))
	proxytest.Must(t, wall.await(t))
	origin.WantNoViewerData(t)
	origin.WantEachOnce(t, "slice", func(string) bool { return true })
}

func TestVODPagePlaysAndSeeks(t *testing.T) {
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	proxytest.Need(t, chromium, chromium)
	t.Parallel()
	_, edge := startVODEdge(t)
	page := openTab(t, edge)
	plays := func(from float64) {
		t.Helper()
		var at float64
		proxytest.WaitFor(t, fmt.Sprintf("it plays from %v s", from), func() bool {
			page.eval("document.querySelector('video') ? document.querySelector('video').currentTime : 0", &at)
			return at > from+1 && at < from+30
		})
	}
	var ready bool
	proxytest.WaitFor(t, "the asset's metadata", func() bool {
		page.eval("(v => !!v && v.duration > 59 && v.videoWidth == 640)(document.querySelector('video'))", &ready)
		return ready
	})
	page.eval("document.querySelector('video').play(), true", &ready)
	plays(0)
	page.eval("document.querySelector('video').currentTime = 40, true", &ready)
	plays(40)
	page.screenshot("movie")
}

// VOD from an HLS playlist or an MPEG-TS file plays in hls.js, dash.js and the edge's page, and the origin gets one
// request per file or slice.
func TestVODFromHLSAndTS(t *testing.T) {
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	needBrowser(t)
	t.Parallel()
	origin, assets := harness.PackagedVODOrigin(t)
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-splitter.udp", "", "-vod", assets)
	edge := "http://" + n.Front.HTTPAddr().String()
	wall := &playerGrid{reports: make(chan namedReport, 1000), latest: map[string]*playerReport{}}
	wall.add("/recorded/ hls.js", "hls", edge+"/recorded/index.m3u8?token=page", 0.7)
	wall.add("/packaged/ dash.js", "dash", edge+"/packaged/manifest.mpd?token=page", 0.7)
	startChromium(t, wall.serve(t))
	proxytest.Must(t, wall.await(t))
	for _, asset := range []string{"/packaged/", "/recorded/"} {
		page := openTab(t, edge+asset)
		for _, position := range []float64{0, 40} {
			var ok bool
			if position > 0 { // simulates a full SourceBuffer and a brief outage of the edge
				page.eval("(add => { SourceBuffer.prototype.appendBuffer = function (data) { const b = "+
					"this.buffered; if (b.length && b.end(b.length - 1) - b.start(0) > 12) throw new "+
					"DOMException('full', 'QuotaExceededError'); return add.call(this, data) }; return true "+
					"})(SourceBuffer.prototype.appendBuffer)", &ok)
				page.eval("(get => { const until = Date.now() + 500; window.fetch = name => Date.now() < until "+
					"? Promise.reject() : get(name); return true })(window.fetch)", &ok)
			}
			proxytest.WaitFor(t, fmt.Sprintf("%s plays from %v s", asset, position), func() bool {
				page.eval(fmt.Sprintf("(v => { if (!v || v.duration < 59) return false; if (v.currentTime < "+
					"%v) v.currentTime = %v; v.muted = true; v.play(); return v.currentTime > %v + 1 && "+
					"v.videoWidth == 640 })(document.querySelector('video'))", position, position, position), &ok)
				return ok
			})
		}
	}
	origin.WantNoViewerData(t)
	origin.WantEachOnce(t, "file or slice", func(string) bool { return true })
}

// hls.js keeps playing an NVOD channel when the asset loops.
func TestNVODLoops(t *testing.T) {
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	needBrowser(t)
	t.Parallel()
	dir := t.TempDir() // the asset's audio ends at 8 s, before its video
	harness.RunFFmpeg(t, dir, "-stream_loop", "-1", "-i", harness.ClipPath(), "-t", "10", "-c", "copy", "-bsf:a",
		"aac_adtstoasc", "movie.mp4")
	origin := harness.StartCountingOrigin(t, &harness.FileOrigin{Dir: dir})
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-splitter.udp", "", "-vod",
		"/movie="+origin.URL+"/movie.mp4")
	page := openLivePlayers(t, "hls http://"+n.Front.HTTPAddr().String()+"/movie/near.m3u8?t=5")
	var now []liveReport
	var from float64
	err := page.awaitPlayers("the movie is shown twice", &now, func() bool {
		if from == 0 && len(now) == 1 && now[0].First > 0 {
			from = now[0].Time
		}
		return from > 0 && now[0].Time > from+20
	})
	proxytest.Must(t, err)
	if r := now[0]; r.Width != 640 || *harness.Strict && (r.Stalls > 0 || r.Gap > 200) {
		t.Errorf("width %d, %d stalls, longest gap %.0f ms, errors: %v", r.Width, r.Stalls, r.Gap, r.Errors)
	}
	origin.WantEachOnce(t, "slice", func(string) bool { return true })
}
