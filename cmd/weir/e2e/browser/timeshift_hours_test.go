//go:build e2e

package browser

import (
	"fmt"
	"net/http/httptest"
	"os/exec"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
)

// seekScript opens the page in a frame for each of some times, and seeks there. window.positions gets one per second.
// The first frame then pauses, and its clock skips half an hour.
const seekScript = `(async times => {
	const pause = ms => new Promise(done => setTimeout(done, ms));
	const pages = await Promise.all(times.map(async at => {
		const frame = Object.assign(document.createElement('iframe'), { src: './' });
		const page = document.body.appendChild(frame).contentWindow;
		while (!page.seek?.onchange || page.timeline.hidden) await pause(100);
		Object.assign(page.seek, { value: at }).dispatchEvent(new Event('change'));
		while (page.state.textContent !== 'time-shift') await pause(100);
		return page;
	}));
	window.positions = pages.map(() => []);
	setInterval(() => pages.forEach((page, i) => positions[i].push(Number(page.seek.value))), 1000);
	pages[0].play.click();
	await pause(4000);
	pages[0].Date.now = () => Date.now() + 1800e3;
	await pause(6000);
	pages[0].play.click();
})(%s), true`

// In a window of three hours, the page plays on for a minute after each seek, and hls.js through a lack of audio.
func TestPlayersStayInThePast(t *testing.T) {
	needPast(t)
	dir := t.TempDir()
	prepare := exec.Command("go", "test", "-tags=e2e", "-vet=off", "-run=TestPrepareWindow", ".", "-window", dir)
	prepare.Dir = harness.RepoPath("splitter/internal/timeshift/replay")
	if out, err := prepare.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-rtmp", "127.0.0.1:0", "-splitter.udp", "", "-publish", "/tv",
		"-timeshift", "/tv=4h", "-timeshift.dir", dir)
	url := fmt.Sprintf("http://%s/tv/", n.Front.HTTPAddr())
	zero := awaitRecording(t, url, 2, 1)[0].Start
	publishClock(t, fmt.Sprintf("rtmp://%s/tv", n.Front.Addr("rtmp")), 72, clockGOP)
	seeks := []struct {
		name        string
		at, skipped float64 // seconds, as in TestPrepareWindow
	}{
		{"a pause", 10000, -10}, {"a gap", 1980, 16}, {"no audio", 3980, 0}, {"another codec", 7980, 0},
		{"a damaged frame", 8980, 2}, {"near live", 10760, 0},
	}
	var times string
	for _, s := range seeks {
		times += fmt.Sprintf("%f,", zero+s.at)
	}
	files := httptest.NewServer(playerFiles())
	t.Cleanup(files.Close)
	other := openTab(t, fmt.Sprintf("%s/past.html#%sindex.m3u8?utc=%.0f&duration=600", files.URL, url, zero+3990))
	page := openTab(t, url+"timeshift.json", "--window-size=1280,720")
	page.waitUntil("location.port && document.body")
	page.eval(fmt.Sprintf(seekScript, "["+times+"]"), new(bool))
	page.waitUntil("window.positions")
	harness.SleepUntil(t.Context(), time.Now().Add(time.Minute))

	var positions [][]float64
	page.eval("positions", &positions)
	for i, s := range seeks {
		first, last := positions[i][0]-zero-s.at, positions[i][len(positions[i])-1]-zero-s.at
		played := last - first - s.skipped
		t.Logf("%s: from %+.1f s to %+.1f s", s.name, first, last)
		if first < 0 || first > 10 || played < 50 || played > 65 {
			t.Errorf("%s: the positions are %.0f", s.name, positions[i])
		}
	}
	var at float64
	other.eval("document.querySelector('video').currentTime", &at)
	if at < 50 {
		t.Errorf("hls.js has stopped after %.1f s", at)
	}
}
