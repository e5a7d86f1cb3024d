// Package diagnose explains to viewers and operators why an output of a feed omits a track, or has no media. It looks
// at the feed's state and its GOP cache only when asked, and so costs nothing per packet.
package diagnose

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/proxy/monitor/outcome"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/media/frames"
	"weir/splitter/internal/media/rtpjpeg"
)

// silenceTimeout is how long after its last packet a source or a track counts as silent.
const silenceTimeout = 10 * time.Second

func refusal(why proxy.Reason, retryAfter time.Duration, detail string) *proxy.Refusal {
	return &proxy.Refusal{Reason: why, RetryAfter: retryAfter, Detail: detail, Err: errors.New(detail)}
}

// overRefusal is for a viewer that arrives after the end of an event. It may retry, since the encoder may return.
func overRefusal() *proxy.Refusal {
	cause := outcome.ErrEventOver
	return &proxy.Refusal{Reason: proxy.OriginDown, RetryAfter: time.Second, Detail: cause.Error(), Err: cause}
}

// diagnose returns why a new viewer of a track would get nothing now, or nil if it finds no cause.
func diagnose(f *live.Feed, m *sdp.Media) *proxy.Refusal {
	lastMedia, lastVideo := f.LastMedia()
	name := trackName(m)
	switch {
	case f.IsOver():
		return overRefusal()
	case f.State() != live.Up:
		return refusal(proxy.OriginDown, time.Second,
			cmp.Or(f.Progress.Status().Reason.Description(), "the source is disconnected"))
	case time.Since(lastMedia) > silenceTimeout:
		return refusal(proxy.OriginSlow, time.Second, "the source is connected, but sends no media")
	case m.Type != "video":
		return nil
	case time.Since(lastVideo) > silenceTimeout:
		return refusal(proxy.MediaNotReady, time.Second, "the source announces "+name+", but sends none")
	case rtp.CodecOf(m.Encoding) == rtp.MP2T:
		return refusal(proxy.MediaNotReady, time.Second, "waiting for the PMT of the MPEG-TS")
	}
	switch err := checkGOP(f, m); {
	case err == nil:
		return nil
	case errors.Is(err, codec.ErrPacketLoss):
		return refusal(proxy.MediaNotReady, time.Second, "the last keyframe of the "+name+" has lost packets")
	case !errors.Is(err, codec.ErrNoKeyframe):
		return refusal(proxy.BadMedia, 0, describeUnusable(name, err))
	case rtpjpeg.IsTrack(m):
		return refusal(proxy.MediaNotReady, time.Second, "waiting for a complete frame of the "+name)
	}
	return refusal(proxy.MediaNotReady, time.Second,
		"waiting for a keyframe of the "+name+"; a shorter keyframe interval at the source helps")
}

// checkGOP depacketizes the cached GOP of a video track, and returns why it has no usable frame, or nil. It cannot get
// the cause from the HLS packager, because that may run on another edge.
func checkGOP(f *live.Feed, m *sdp.Media) error {
	check, err := newFrameCheck(m), codec.ErrNoKeyframe
	if check == nil {
		return err
	}
	for pkt := range cachedPackets(f, m, (*flow.Flow).NewReader) {
		var hasFrame bool
		hasFrame, err = check(pkt)
		if hasFrame {
			break
		}
	}
	return err
}

// maxConfigGap is how many packets may pass without an in-band audio configuration, about 2 s.
const maxConfigGap = 100

// lacksAudioConfig reports whether an audio track has a usable configuration neither in the SDP nor in band.
func lacksAudioConfig(f *live.Feed, m *sdp.Media) bool {
	d, n := frames.NewAudioDepacketizer(m), 0
	if d == nil || d.Err() == nil {
		return false
	}
	for pkt := range cachedPackets(f, m, (*flow.Flow).NewHistoryReader) {
		d.Depacketize(pkt, func([]byte, uint32, int) {})
		n++
		if d.Err() == nil {
			return false
		}
	}
	return n > maxConfigGap
}

// cachedPackets yields the buffered RTP packets of the track m. The reader that newReader creates determines the first
// one.
func cachedPackets(f *live.Feed, m *sdp.Media, newReader func(*flow.Flow) flow.Reader) iter.Seq[[]byte] {
	src, sections := f.Elementary()
	index := slices.IndexFunc(sections, func(o sdp.Media) bool { return o.IsPlayable() && o.Encoding == m.Encoding })
	return func(yield func([]byte) bool) {
		r := newReader(src)
		defer r.Stop()
		for pkt, track := r.Packet(); pkt != nil && (track != index || yield(pkt)); {
			pkt, track = r.Packet()
		}
	}
}

// newFrameCheck returns a function to call with each packet of a video track. The function reports whether a frame is
// complete, and otherwise returns what has prevented one so far. newFrameCheck returns nil for an unsupported codec.
func newFrameCheck(m *sdp.Media) func(pkt []byte) (hasFrame bool, err error) {
	if rtpjpeg.IsTrack(m) {
		var d rtpjpeg.Depacketizer
		return func(pkt []byte) (bool, error) {
			if d.Depacketize(pkt) != nil {
				return true, nil
			}
			return false, cmp.Or(d.Err(), codec.ErrNoKeyframe)
		}
	}
	d := frames.NewVideoDepacketizer(m)
	if d == nil {
		return nil
	}
	return func(pkt []byte) (bool, error) {
		hasFrame := d.Push(pkt) != nil
		if err := errors.Unwrap(d.Err()); !d.On || !errors.Is(err, codec.ErrNoKeyframe) {
			return hasFrame, err
		}
		return false, nil // the keyframe is returned when the next frame starts
	}
}

// describeOmission returns a message that the named outputs do not support the track m.
func describeOmission(m *sdp.Media, outputs string) string {
	text := "the " + trackName(m) + " is not supported in " + outputs
	switch audio := frames.NewAudioDepacketizer(m); {
	case m.Missing:
		return "the source announces " + trackName(m) + ", but has delivered no usable frames of it"
	case rtpjpeg.IsTrack(m):
		text += ", but plays as live.mjpeg"
	case codec.Name(m.Encoding) == "AAC" && (audio == nil || audio.Err() != nil):
		text += ", and its SDP has no usable configuration"
	}
	return text
}

// trackName returns a name such as "H.264 video". It is safe in a header and on a terminal, whatever the SDP says.
func trackName(m *sdp.Media) string {
	if m.Encoding == "" || len(m.Encoding) > 32 || strings.ContainsFunc(m.Encoding, isNotASCIIText) {
		return fmt.Sprintf("%s of payload type %d", m.Type, m.PayloadType)
	}
	return codec.Name(m.Encoding) + " " + m.Type
}

func isNotASCIIText(r rune) bool { return r < ' ' || r > '~' }
