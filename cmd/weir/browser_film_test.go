package main

import (
	"testing"

	"weir/proxy/proxytest"
)

// TestFilmPageSeeks: who goes elsewhere in a film and back at once sees it go on there.
func TestFilmPageSeeks(t *testing.T) {
	proxytest.Need(t, chromium, chromium)
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	t.Parallel()
	dir := t.TempDir()
	ffmpegMakes(t, dir, "-i", clipPath(t), "-c", "copy", "-bsf:a", "aac_adtstoasc", "clip.mp4")
	ffmpegMakes(t, dir, "-stream_loop", "-1", "-i", "clip.mp4", "-t", "300", "-c", "copy", "-hls_playlist_type", "vod", "film.m3u8")
	n := startNode(t, "-http", "127.0.0.1:0", "-splitter.udp", "", "-splitter.title", "/film="+tallied(t, &fileOrigin{dir}).url+"/film.m3u8")
	page := openTab(t, "http://"+n.front.HTTPAddr().String()+"/film/")
	loaded := func(want float64) {
		t.Helper()
		proxytest.WaitFor(t, "the film is loaded from its beginning", func() bool {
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
