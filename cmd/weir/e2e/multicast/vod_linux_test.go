package multicast

import (
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// TestFilmByMulticast: a channel of a film goes to a group, as any live stream does. Two hosts watch one flow, and stay with it when one of
// them asks for another place in the film. That players play what comes so is TestMulticast's.
func TestFilmByMulticast(t *testing.T) {
	t.Parallel() // it mostly waits
	l := harness.NewLAN(t, "origin", "edge", "first", "second")
	l.Multicasts()
	dir := t.TempDir()
	harness.FfmpegMakes(t, dir, "-i", harness.ClipPath(), "-c", "copy", "-bsf:a", "aac_adtstoasc", "clip.mp4")
	harness.FfmpegMakes(t, dir, "-stream_loop", "-1", "-i", "clip.mp4", "-t", "60", "-c", "copy", "film.mp4")
	origin, edge := l.Hosts["origin"], l.Hosts["edge"]
	origin.Start("origin", "-addr", origin.Addr+":554", "-http", origin.Addr+":80", "-files", dir)
	edge.Edge(nil, "-splitter.title", "/film=http://"+origin.Addr+"/film.mp4#mode=near,every=20s", "-splitter.multicast", "239.20.0.0/16")
	proxytest.WaitFor(t, "the film is there", func() bool {
		code, _, err := edge.Ask("http://" + edge.Addr + ":8080/film/index.m3u8")
		return err == nil && code == 200
	})

	const channel = "/film/near/1"
	one, group := joins(l.Hosts["first"], edge, channel)
	other, again := joins(l.Hosts["second"], edge, channel)
	if again != group {
		t.Errorf("the channel has groups %s and %s", group, again)
	}
	oneFlow := func() {
		t.Helper()
		hears := func(v *groupViewer) {
			if !v.hears() {
				t.Fatal("nothing comes")
			}
		}
		hears(one)
		hears(other)
		for one.seq != other.seq {
			if int16(one.seq-other.seq) < 0 {
				hears(one)
			} else {
				hears(other)
			}
		}
		if one.ssrc != other.ssrc || one.at != other.at || one.from != other.from {
			t.Errorf("packet %d is not the same for both", one.seq)
		}
	}
	oneFlow()
	if res := other.ask("PLAY", "", "Range", "npt=50-"); res.Code != 200 {
		t.Errorf("PLAY from another place: %d", res.Code)
	}
	oneFlow()

	// Who asks for the film itself is on one of its channels, too, and stays there.
	viewer, _ := joins(l.Hosts["first"], edge, "/film")
	if res := viewer.ask("PLAY", "", "Range", "npt=50-"); res.Code != 200 || !viewer.hears() {
		t.Errorf("the film by multicast: %d", res.Code)
	}
}
