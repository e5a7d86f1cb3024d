//go:build e2e

package multicast

import (
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// An NVOD channel can be multicast like any live stream. Two hosts receive the same packets, even after one of them
// tries to seek. TestMulticast covers real players.
func TestNVODOverMulticast(t *testing.T) {
	t.Parallel() // mostly idle
	l := harness.NewLAN(t, "origin", "edge", "first", "second")
	l.EnableMulticast()
	dir := t.TempDir()
	harness.RunFFmpeg(t, dir, "-i", harness.ClipPath(), "-c", "copy", "-bsf:a", "aac_adtstoasc", "clip.mp4")
	harness.RunFFmpeg(t, dir, "-stream_loop", "-1", "-i", "clip.mp4", "-t", "60", "-c", "copy", "movie.mp4")
	origin, edge := l.Hosts["origin"], l.Hosts["edge"]
	origin.Start("origin", "-addr", origin.Addr+":554", "-http", origin.Addr+":80", "-files", dir)
	edge.StartEdge(nil, "-vod", "/movie=http://"+origin.Addr+"/movie.mp4#mode=near,every=20s",
		"-splitter.multicast", "239.20.0.0/16")
	proxytest.WaitFor(t, "the asset's metadata", func() bool {
		code, _, err := edge.Get("http://" + edge.Addr + ":8080/movie/index.m3u8")
		return err == nil && code == 200
	})

	const channel = "/movie/near/1"
	one, group := joinMulticast(l.Hosts["first"], edge, channel)
	other, again := joinMulticast(l.Hosts["second"], edge, channel)
	if again != group {
		t.Errorf("the channel has groups %s and %s", group, again)
	}
	oneFlow := func() {
		t.Helper()
		receive := func(v *multicastViewer) {
			if !v.receive() {
				t.Fatal("no packet received")
			}
		}
		receive(one)
		receive(other)
		for one.seq != other.seq {
			if int16(one.seq-other.seq) < 0 {
				receive(one)
			} else {
				receive(other)
			}
		}
		if one.ssrc != other.ssrc || one.timestamp != other.timestamp || one.from != other.from {
			t.Errorf("packet %d is not the same for both", one.seq)
		}
	}
	oneFlow()
	if res := other.request("PLAY", "", "Range", "npt=50-"); res.Code != 200 {
		t.Errorf("PLAY with a seek: %d", res.Code)
	}
	oneFlow()

	// A multicast viewer of the asset's own path is put on a channel too, and stays there.
	viewer, _ := joinMulticast(l.Hosts["first"], edge, "/movie")
	if res := viewer.request("PLAY", "", "Range", "npt=50-"); res.Code != 200 || !viewer.receive() {
		t.Errorf("multicast of the asset's own path: %d", res.Code)
	}
}
