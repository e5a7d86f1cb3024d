package hls

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/sys/hashlru"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/output/remux"
	"weir/splitter/internal/timeshift"
)

// An upgradeUpstream hands over the window of an old process.
type upgradeUpstream struct {
	proxy.Upstream
	proxy.OldProcess
	old *feedOutput
}

func (u upgradeUpstream) ReadOldProcess(context.Context, string) io.ReadCloser {
	var b bytes.Buffer
	if u.old.Transfer(&b) != nil {
		return nil
	}
	return io.NopCloser(&b)
}

// newRecordedRadio returns the output of a time-shifted Opus feed that has just come up.
func newRecordedRadio(t *testing.T, up proxy.Upstream) *feedOutput { return newRadio(t, up, time.Hour) }

// newRadio is newRecordedRadio with the given time-shift window, which may be 0.
func newRadio(t *testing.T, up proxy.Upstream, window time.Duration) *feedOutput {
	pull := func(ctx context.Context, f *live.Feed) error {
		f.Attach(proxytest.ParseSDP(t, "v=0\r\nm=audio 0 RTP/AVP 97\r\na=rtpmap:97 opus/48000/2\r\n"))
		f.MarkUp(live.Origin{Name: "radio"})
		<-ctx.Done()
		return nil
	}
	cfg := live.RegistryConfig{Upstream: up, Pull: pull, Linger: time.Hour}
	cfg.Neighbors.Directory, _ = up.(proxy.Directory) // a fake has the roles that its test needs
	cfg.Neighbors.Edges, _ = up.(proxy.PeerRequester)
	cfg.Neighbors.Membership, _ = up.(proxy.Membership)
	cfg.Neighbors.OldProcess, _ = up.(proxy.OldProcess)
	cfg.Neighbors.Successor, _ = up.(proxy.Successor)
	r := livetest.NewRegistry(t, cfg, nil)
	r.SetTimeshiftRules(live.TimeshiftRules{{Path: "/radio", Window: window}})
	f, err := r.Open(t.Context(), live.StreamKey{Path: "/radio"})
	proxytest.Must(t, err)
	proxytest.Must(t, f.Subscribe(&livetest.IdleViewer{}))
	archive, err := timeshift.New(timeshift.Config{Window: r.TimeshiftWindow, Log: f.Log})
	proxytest.Must(t, err)
	kept := hashlru.New[live.StreamKey, hls.PlaylistContinuity](1)
	out := newFeedOutput(f, &Config{Feeds: r, Timeshift: archive, Linger: time.Hour, watched: &sync.Map{}}, kept)
	t.Cleanup(func() { out.Close(t.Context()) })
	return out
}

// sendRadioFrame sends a frame of 20 ms, and returns it. Its number follows its first byte.
func sendRadioFrame(n int, outputs ...*feedOutput) []byte {
	data := append([]byte{0xfc}, bytes.Repeat([]byte{byte(n >> 8), byte(n)}, 4)...)
	pkt := livetest.RTPPacket(97, n, data)
	binary.BigEndian.PutUint32(pkt[4:], uint32(n*960))
	for _, o := range outputs {
		o.feed.Flow.Packet(0, pkt, time.Now())
		remux.ElementaryStage(o.feed).Flush(nil)
	}
	return data
}

// A new process gets no past of a stream without video, and must not take the muxer over before it has its last part.
func TestUpgradeKeepsEveryFrameOfRadio(t *testing.T) {
	const frame, frames = 20 * time.Millisecond, 550
	for upgradeAt := 300; upgradeAt < 375; upgradeAt += 6 {
		synctest.Test(t, func(t *testing.T) {
			var recorders sync.WaitGroup
			t.Cleanup(recorders.Wait)
			outputs := []*feedOutput{newRecordedRadio(t, nil)}
			var sent, got []byte
			for n := range frames {
				if n == upgradeAt {
					up := upgradeUpstream{Upstream: proxytest.Env(t).Upstream, old: outputs[0]}
					outputs = append(outputs, newRecordedRadio(t, up))
				}
				sent = append(sent, sendRadioFrame(n, outputs...)...)
				if n%int(recordInterval/frame) == 0 {
					outputs[len(outputs)-1].keepRecording(&recorders)
				}
				<-time.After(frame)
				synctest.Wait()
			}
			all, _, err := (*outputs[1].current.Load()).(localProvider).muxers()[0].Segments(t.Context())
			proxytest.Must(t, err)
			for _, s := range all {
				got = s.Tracks()[0].Append(got)
			}
			if !bytes.Contains(sent, got) || len(got) < len(sent)/2 || all[len(all)-1].Discontinuity() > 0 {
				t.Errorf("an upgrade at frame %d interrupts the audio", upgradeAt)
			}
		})
	}
}
