package remux

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/flv"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/flow"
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

// A few viewers get each FLV frame before the next one arrives, and many get 100 ms at once. The first viewer keeps no
// GOP, and later ones still start with one.
func TestFLVGathersOnlyForManyViewers(t *testing.T) {
	const sets = "sprop-parameter-sets=Z0LAKNkAeAIn5YQAAAMABAAAAwDwPGDJIA==,aMuDyyA="
	synctest.Test(t, func(t *testing.T) {
		f, cam := livetest.CameraFeed(t, livetest.NewRegistry(t, live.RegistryConfig{}, livetest.NoBatch), time.Now())
		send := func(frames int, startsGOP bool) {
			for i := range frames {
				<-time.After(40 * time.Millisecond)
				cam.TS[0] += 3600
				slice := []byte{0x41, 0x9a}
				if startsGOP && i == 0 {
					slice = []byte{0x65, 0x88}
					for _, set := range rtp.ParseParameterSets(sets) {
						cam.Send(0, time.Now(), false, set...)
					}
				}
				cam.Send(0, time.Now(), true, slice...)
				synctest.Wait()
			}
		}
		// read returns the number of frames in each burst from b on, and the last burst.
		read := func(b *flv.Burst) (frames []int, last *flv.Burst) {
			for ; b != nil; last, b = b, b.After() {
				frames = append(frames, len(slices.Collect(flv.Tags(b.Bytes))))
				b.Release()
			}
			return frames, last
		}
		expect := func(who string, from *flv.Burst, want ...int) (last *flv.Burst) {
			t.Helper()
			got, last := read(from)
			if !slices.Equal(got, want) {
				t.Fatalf("%s gets bursts of %v frames, want %v", who, got, want)
			}
			return last
		}
		join := func() *flv.Burst {
			_, first, err := Open(t.Context(), FLV.Of(f), (*flv.Packager).Start)
			proxytest.Must(t, err)
			return first
		}
		send(4, true)
		lone := expect("the first viewer", join(), 1, 3)
		send(2, false)
		lone = expect("the first viewer", lone.After(), 1, 1)
		if lone.Bytes != nil {
			t.Error("the first viewer's packager keeps its bursts")
		}
		for range 4 {
			expect("a later viewer", join(), 1, 3)
		}
		send(7, true)
		expect("a later viewer", join(), 1, 3, 3)
		expect("the first viewer", lone.After(), 1, 3, 3)
	})
}

type buggyPackager struct {
	media.PlainSink
	armed, closed bool
}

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
	other, err := TS.Of(f).Acquire()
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
	if again, _ := TS.Of(f).Acquire(); again != other {
		t.Error("another output of the feed has ended too")
	}
}
