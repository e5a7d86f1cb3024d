package remux

import (
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/flow"
	"weir/splitter/internal/format/media"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
)

// A failed request for an audio format that the stream lacks leaves no reader behind that retains media.
func TestRefusedOutputRetainsNoMedia(t *testing.T) {
	t.Parallel()
	now := time.Now()
	f, cam := livetest.CameraFeed(t, livetest.NewRegistry(t, live.RegistryConfig{}, nil), now)
	sendFrame := func(n int) {
		now = now.Add(40 * time.Millisecond)
		cam.SendFrame(n%25 == 0, 8, now)
	}
	for n := range 100 {
		sendFrame(n)
	}
	if r := f.Flow.NewHistoryReader(); !r.More() {
		t.Fatal("the GOP cache is empty")
	}
	if _, err := Audio[".mp3"].Of(f).Acquire(); err == nil {
		t.Fatal("got an MP3 packager for a stream without MP3")
	}
	probe := livetest.NewRetainedMemoryProbe(f)
	for n := range 1000 { // 8 MB
		sendFrame(n)
		probe.Sample()
	}
	proxytest.WaitFor(t, "old media is garbage collected", func() bool { return probe.RetainedBytes() <= 4<<20 })
}

type buggyPackager struct{ armed, closed bool }

func (p *buggyPackager) Close() { p.closed = true }

func (p *buggyPackager) Tracks() []media.Track { return []media.Track{{Kind: media.Data}} }

func (p *buggyPackager) WriteFrame(*media.Frame) {
	if p.armed {
		panic("injected")
	}
}

func TestPanicInPackagerEndsOneOutput(t *testing.T) {
	panics := proxytest.WatchPanics(t, proxy.ScopeFanout)
	f, cam := livetest.CameraFeed(t, livetest.NewRegistry(t, live.RegistryConfig{Log: panics.Log}, livetest.NoBatch),
		time.Now())
	out := newKind(packagerFactory[*buggyPackager]{
		newReader:   (*flow.Flow).NewReader,
		newPackager: func(*live.Feed, []media.Track) (*buggyPackager, error) { return &buggyPackager{}, nil },
	}).Of(f)
	first, err := out.Acquire()
	proxytest.Must(t, err)
	other, err := FLV.Of(f).Acquire()
	proxytest.Must(t, err)
	first.armed = true
	cam.SendFrame(true, 1, time.Now())
	panics.Expect("buggyPackager")
	proxytest.WaitFor(t, "a new packager for the next viewer", func() bool {
		next, err := out.Acquire()
		defer out.Release(next)
		return err == nil && next != first
	})
	if !first.closed {
		t.Error("the viewers of the failed packager were not disconnected")
	}
	if again, _ := FLV.Of(f).Acquire(); again != other {
		t.Error("another output of the feed has ended too")
	}
}
