//go:build e2e

package derive

import (
	"bytes"
	"context"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/ffmpeg"
)

// BenchmarkLipSync converts b.N minutes of PCM at 44.1 kHz as fast as ffmpeg can, with ten failovers. It reports how
// far a beep at the end is from its video frame. Two hours are -benchtime 120x.
func BenchmarkLipSync(b *testing.B) {
	proxytest.Need(b, "ffmpeg", "ffmpeg")
	const samples, interval = 1764, 40 * time.Millisecond
	tracks := []media.Track{media.VideoTrack(media.H264), media.AudioTrack("L16", 44100, 1)}
	desc, _ := media.Describe(tracks, func(i int) int { return 96 + i })
	program, now := ffmpeg.Find("ffmpeg"), time.Now()
	f, camera := livetest.CameraFeed(b, livetest.NewRegistry(b, live.RegistryConfig{
		Converters: ffmpeg.NewPool(program, 1, nil), Linger: time.Hour,
		Pull: func(ctx context.Context, f *live.Feed) error {
			f.Attach(desc)
			f.MarkUp(live.Origin{})
			<-ctx.Done()
			return nil
		},
	}, livetest.NoBatch), now)
	proxytest.Must(b, f.Subscribe(&livetest.IdleViewer{}))
	r := Open(f, f.Flow, new(media.Derive(&media.Tracks(desc.Media)[1], media.AAC)), Promised)
	defer r.Close()
	send := func(seconds int, pcm []byte) (promises []*media.Promise) {
		for i := range 25 * seconds {
			now = now.Add(interval)
			camera.SendFrame(i%25 == 0, 1, now)
			camera.TS[1] += samples
			camera.Send(1, now, true, pcm...)
		}
		r.Update()
		for frame := range r.Frames(math.MaxInt64) {
			promises = append(promises, frame.Promise)
		}
		proxytest.Must(b, r.conversion.Await(b.Context(), promises[len(promises)/2]))
		return promises
	}
	silence := make([]byte, 2*samples)
	for i := range 10 {
		now = now.Add(time.Duration(i) * 313 * time.Millisecond)
		camera.Renumber()
		f.Flow.Begin(desc, now)
		for range b.N {
			send(6, silence)
		}
	}
	promises := send(1, silence)
	beforeFlash, _ := f.Flow.LiveEdge()
	promises = append(promises, send(2, bytes.Repeat([]byte{64, 0, 64, 0, 192, 0, 192, 0}, samples/4))[:40]...)
	adts, _ := codec.ADTSOf([]byte{0x11, 0x90})
	var aac []byte
	for _, p := range promises {
		aac = adts.AppendFrame(aac, p.Data())
	}
	pcm, err := program.Output(b.Context(), strings.Fields("-f aac -i pipe:0 -ac 1 -f u8 pipe:1"), aac, 1<<20)
	proxytest.Must(b, err)
	onset := slices.IndexFunc(pcm, func(x byte) bool { return x > 150 })
	off := r.conversion.timeOf(promises[0].Index) + media.Time(int64(onset), 48000) - beforeFlash - interval
	b.ReportMetric(off.Seconds()*1000, "ms-off")
	if off.Abs() > 45*time.Millisecond {
		b.Errorf("the beep is %v off", off)
	}
}
