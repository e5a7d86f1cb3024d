//go:build e2e

package browser

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

var allPlayers = flag.Bool("allplayers", false, "switch languages in every player and format, and time subtitles")

// The frequencies of the movie's languages, in Hz.
const englishTone, germanTone = 500, 2000

// makeMovie writes movie.mp4 in English and German, with subtitles in both. See testdata/tracks.html.
func makeMovie(t testing.TB, dir string) {
	const seconds = 120
	const video = "color=s=64x36:r=15,geq=lum='16+27.5*mod(floor(T),8)':cb=128:cr=128:threads=1"
	harness.RunFFmpeg(t, dir, "-f", "lavfi", "-i", video,
		"-f", "lavfi", "-i", fmt.Sprint("sine=r=16000:f=", englishTone), "-f", "lavfi", "-i",
		fmt.Sprint("sine=r=16000:f=", germanTone), "-t", fmt.Sprint(seconds), "-map", "0", "-map", "1", "-map", "2",
		"-g", "15", "-sc_threshold", "0", "-preset", "veryfast", "-pix_fmt", "yuv420p", "-aac_coder", "fast",
		"-q:a", "1", "-threads", "1", // it takes several times as long to meet a bit rate with a pure tone
		"-metadata:s:a:0", "language=eng", "-metadata:s:a:1", "language=ger", "movie.mp4")
	for _, language := range []string{"en", "de"} {
		var srt []byte
		for s := range seconds {
			srt = fmt.Appendf(srt, "%d\n00:%02d:%02d,000 --> 00:%02d:%02d,000\n%s %d\n\n",
				s+1, s/60, s%60, (s+1)/60, (s+1)%60, language, s%8)
		}
		proxytest.Must(t, os.WriteFile(filepath.Join(dir, "movie."+language+".srt"), srt, 0o644))
	}
}

// serveAsLive returns the URL of a live HLS stream whose playlists grow in real time to those of the VOD at base.
func serveAsLive(t testing.TB, base string) string {
	start := sync.OnceValue(time.Now)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		res, err := http.Get(base + r.URL.Path[1:])
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
			return
		}
		defer res.Body.Close()
		body, _ := io.ReadAll(res.Body) // the edge reports a short one
		if strings.HasSuffix(r.URL.Path, ".m3u8") {
			body = bytes.Replace(body, []byte("#EXT-X-PLAYLIST-TYPE:VOD\n"), nil, 1)
			entries := bytes.Split(body, []byte("#EXTINF:"))
			end, n := -12*time.Second, 1
			for ; n < len(entries) && end < time.Since(start()); n++ {
				length, _, _ := bytes.Cut(entries[n], []byte(","))
				d, _ := time.ParseDuration(string(length) + "s")
				end += d
			}
			body = bytes.Join(entries[:n], []byte("#EXTINF:"))
		}
		w.Write(body) //nolint:errcheck // the edge has left
	}))
	t.Cleanup(server.Close)
	return server.URL + "/index.m3u8"
}

// A trackReport is the state of one player in testdata/tracks.html.
type trackReport struct {
	Errors []string
	Tone   int
	Frames []string // for each of the last 30: the language of its subtitle, if that is on time
	Time   float64
}

// shows reports whether the right subtitle is shown in a language. With -allplayers, it must be on time to three of a
// cue's 15 frames.
func (r trackReport) shows(language string) bool {
	onTime := len(slices.DeleteFunc(slices.Clone(r.Frames), func(s string) bool { return s != language }))
	return onTime >= 24 || onTime > 0 && !*allPlayers
}

// Players switch the language of audio and subtitles, and show the subtitles on time, live and as VOD.
//
//e2e:realtime
func TestPlayersSwitchLanguage(t *testing.T) {
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	needBrowser(t, "shaka-player.compiled.js")
	t.Parallel()
	dir := t.TempDir()
	makeMovie(t, dir)
	start := func(t testing.TB, flags ...string) string {
		n := harness.StartNode(t, append(flags, "-http", "127.0.0.1:0", "-splitter.udp", "")...)
		return "http://" + n.Front.HTTPAddr().String()
	}
	const movie = "/vod/movie.mp4/"
	groups := [][]string{{"page /tv/", "page " + movie, "hls " + movie + "index.m3u8", "dash " + movie + "manifest.mpd"}}
	if *allPlayers {
		const mixed = "/vod/movie.mkv/" // German is in Opus, which Shaka prefers to the default language
		harness.RunFFmpeg(t, dir, "-i", "movie.mp4", "-map", "0", "-c", "copy", "-c:a:1", "libopus", "movie.mkv")
		groups = append(groups,
			[]string{"hls /tv/index.m3u8", "shaka /tv/index.m3u8", "dash /tv/manifest.mpd"},
			[]string{"hls /tv/plain.m3u8", "shaka /tv/plain.m3u8", "shaka /tv/manifest.mpd"},
			[]string{"shaka " + movie + "index.m3u8", "shaka " + movie + "manifest.mpd"},
			[]string{"page " + mixed, "hls " + mixed + "index.m3u8"})
	}
	for i, plays := range groups {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			source := serveAsLive(t, start(t, "-vod", "/vod="+dir)+movie)
			proxytest.Must(t, switchLanguages(t, start(t, "-vod", "/vod="+dir, "-source", "/tv="+source), plays))
		})
	}
}

// The page starts in the browser's language, is operated by keyboard, and remembers the choice.
func TestPageTrackMenus(t *testing.T) {
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	proxytest.Need(t, chromium, chromium)
	t.Parallel()
	dir := t.TempDir()
	makeMovie(t, dir)
	harness.RunFFmpeg(t, dir, "-i", "movie.mp4", "-map", "0:0", "-map", "0:1", "-c", "copy", "english.mp4")
	proxytest.Must(t, os.Link(filepath.Join(dir, "movie.de.srt"), filepath.Join(dir, "english.de.srt")))
	proxytest.Must(t, os.Link(filepath.Join(dir, "movie.en.srt"), filepath.Join(dir, "english.en.forced.srt")))
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-splitter.udp", "", "-vod", "/vod="+dir)
	folder := "http://" + n.Front.HTTPAddr().String() + "/vod/"
	page := openTab(t, folder+"movie.mp4/", "--accept-lang=de-AT")
	want := func(state string) { // the visible menus, and the subtitle
		t.Helper()
		page.waitUntil(`(v => v?.readyState > 1 && (window.position ||= v.currentTime = 2.5) && [
			...[...document.querySelectorAll('.menu:not([hidden]) select')].map(s => s.selectedOptions[0].text),
			...[...v.textTracks].filter(t => t.mode === 'showing').flatMap(t => [...t.activeCues].map(c => c.text)),
		].join())(document.querySelector('video')) === '` + state + `'`)
	}
	want("German,Off")
	page.pressKey("c", 'C')
	want("German,German,de 2")
	page.eval("document.getElementById('audio').focus(), true", new(bool))
	page.pressKey("ArrowUp", 38)
	want("English,German,de 2")
	for _, width := range []int{360, 1200} {
		page.emulate(width, "light")
		page.audit("the player with menus")
		page.screenshot(fmt.Sprint("tracks-", width))
	}
	page.navigate(folder + "movie.mp4/?again")
	want("English,German,de 2")
	page.navigate(folder + "movie.mp4/?lang=ger")
	want("German,German,de 2")
	page.navigate(folder + "english.mp4/")
	want("German,de 2")
	page.pressKey("c", 'C')
	want("Off,en 2")
}

func switchLanguages(t testing.TB, edge string, plays []string) error {
	page := openTrackPlayers(t, edge, plays)
	var reports []trackReport
	defer func() {
		for i, r := range reports {
			t.Logf("%s: %+v", plays[i], r)
		}
	}()
	await := func(what string, isDone func(trackReport) bool) (err error) {
		done, deadline := map[int]bool{}, time.Now().Add(proxytest.Timeout/2)
		proxytest.WaitFor(t, what, func() bool {
			page.eval("window.look ? look() : null", &reports)
			for i, r := range reports {
				if strings.Contains(strings.Join(r.Errors, " "), "fatal") {
					err = fmt.Errorf("%s gave up: %v", plays[i], r.Errors)
				} else if isDone(r) {
					done[i] = true
				}
			}
			if len(done) < len(plays) && time.Now().After(deadline) { // a player may not recover from a pause
				err = cmp.Or(err, fmt.Errorf("only %d of %d players have %s", len(done), len(plays), what))
			}
			return err != nil || len(done) == len(plays)
		})
		return err
	}
	playsEnglish := func(r trackReport) bool { return r.Tone == englishTone && r.Time > 1 }
	if err := await("English audio", playsEnglish); err != nil {
		return err
	}
	var before []float64
	page.eval("choose('de', 'de')", &before)
	if err := await("German audio", func(r trackReport) bool { return r.Tone == germanTone }); err != nil {
		return err
	}
	for i, play := range plays {
		if strings.Contains(play, "/vod/") && reports[i].Time < before[i] {
			t.Errorf("%s has gone back from %v s to %v s", play, before[i], reports[i].Time)
		}
	}
	return await("German subtitles", func(r trackReport) bool { return r.shows("de") })
}

// openTrackPlayers opens testdata/tracks.html. The edge's pages share its origin, so that it can look into them. Each
// other player has an origin of its own, because a browser allows only six connections to one.
func openTrackPlayers(t testing.TB, edge string, plays []string) *tab {
	target, err := url.Parse(edge)
	proxytest.Must(t, err)
	mux := http.NewServeMux()
	mux.Handle("/", httputil.NewSingleHostReverseProxy(target))
	mux.Handle("/tracks.html", http.FileServer(http.Dir("testdata")))
	for _, name := range []string{"hls.min.js", "dash.all.min.js", "shaka-player.compiled.js"} {
		mux.Handle("/"+name, http.FileServer(http.Dir(playerDir)))
	}
	serve := func() string {
		server := httptest.NewServer(mux)
		t.Cleanup(server.Close)
		return server.URL
	}
	query := url.Values{}
	for _, play := range plays {
		if !strings.HasPrefix(play, "page") {
			play = strings.Replace(play, " ", " "+serve(), 1)
		}
		query.Add("src", play)
	}
	return openTab(t, serve()+"/tracks.html?"+query.Encode())
}
