// Package remux runs the packagers that turn a feed into one continuous stream: fragmented MP4, MPEG-TS, FLV, JPEG or
// audio frames. Each runs once per feed, for as long as it has users, and protocols share it.
package remux

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"weir/proxy/rtp"
	"weir/proxy/sdp"
	"weir/splitter/flow"
	"weir/splitter/internal/diagnose"
	"weir/splitter/internal/format/codec"
	"weir/splitter/internal/format/flv"
	"weir/splitter/internal/format/rtpjpeg"
	"weir/splitter/internal/live"
	"weir/splitter/mp4"
	"weir/splitter/mpegts"
	"weir/splitter/radio"
)

// A PackagerOutput is the live.Output that runs one packager of type P for a feed. The packager exists while the stream
// has users, and all of them read the same bytes.
type PackagerOutput[P Packager] struct {
	Viewers *flow.ReceiverGroup // receivers to flush whenever the packager has produced output

	feed *live.Feed
	packagerFactory[P]

	mu       sync.Mutex
	reader   flow.Reader
	packager P // nil while there are no users
	users    int
	leave    func() // removes it from the fan-out
}

// A Packager produces a continuous stream from the packets of a flow. It must be a pointer type.
type Packager interface {
	comparable
	Work(limit int) (left bool)
	Close()
}

// A packagerFactory says how to start the packager of one kind of stream.
type packagerFactory[P Packager] struct {
	name      string // of the output, in messages
	mediaType string // "video" or "audio" if the output carries only that
	passesTS  bool   // the packager takes an MPEG-TS feed as it is, without demuxing

	newReader   func(*flow.Flow) flow.Reader // chooses where in the flow to start
	newPackager func(from *flow.Reader, media []sdp.Media) (P, error)
}

// The kinds of streams.
var (
	MP4 = newKind(packagerFactory[*mp4.Packager]{
		name:        "MP4",
		newReader:   (*flow.Flow).NewReader,
		newPackager: func(from *flow.Reader, media []sdp.Media) (*mp4.Packager, error) { return mp4.New(from, media) },
	})
	TS = newKind(packagerFactory[*mpegts.Packager]{
		name: "MPEG-TS", passesTS: true, newReader: (*flow.Flow).NewReader, newPackager: newTSPackager,
	})
	FLV = newKind(packagerFactory[*flv.Packager]{
		name: "FLV", newReader: (*flow.Flow).NewReader,
		newPackager: func(from *flow.Reader, media []sdp.Media) (*flv.Packager, error) {
			return flv.NewPackager(from, media)
		},
	})
	JPEG = newKind(packagerFactory[*rtpjpeg.Packager]{
		name: "live.mjpeg", mediaType: "video", newReader: (*flow.Flow).NewReader,
		newPackager: func(from *flow.Reader, media []sdp.Media) (*rtpjpeg.Packager, error) {
			return rtpjpeg.NewPackager(from, media)
		},
	})
	// Audio holds one kind of audio-only output for each file extension in radio.Formats.
	Audio = audioKinds()
)

func newKind[P Packager](of packagerFactory[P]) *live.OutputKind[*PackagerOutput[P]] {
	return &live.OutputKind[*PackagerOutput[P]]{New: func(f *live.Feed) *PackagerOutput[P] {
		return &PackagerOutput[P]{Viewers: f.NewGroup(), feed: f, packagerFactory: of}
	}}
}

// tsWriteInterval is how much of a transport stream is written to a viewer at once. Players buffer far more. For 150
// viewers of 8 Mbit/s, one write per frame took 1.6 times the CPU of a bare writer, and this interval 1.1 times.
const tsWriteInterval = 200 * time.Millisecond

func newTSPackager(from *flow.Reader, media []sdp.Media) (*mpegts.Packager, error) {
	p, err := mpegts.New(from, media)
	if err == nil {
		p.Gather = tsWriteInterval
	}
	return p, err
}

func audioKinds() map[string]*live.OutputKind[*PackagerOutput[*radio.Packager]] {
	kinds := map[string]*live.OutputKind[*PackagerOutput[*radio.Packager]]{}
	for ext, audio := range radio.Formats {
		kinds[ext] = newKind(packagerFactory[*radio.Packager]{
			name: "the " + ext + " stream", mediaType: "audio", newReader: (*flow.Flow).NewHistoryReader,
			newPackager: func(from *flow.Reader, media []sdp.Media) (*radio.Packager, error) {
				return radio.New(from, media, audio)
			},
		})
	}
	return kinds
}

// Select returns the tracks that the stream carries, and those that it leaves out. It starts nothing.
func (o *PackagerOutput[P]) Select() diagnose.TrackSelection {
	media := o.feed.SDP.Media
	if !o.passesTS {
		media = o.feed.ElementaryTracks()
	}
	tracks := diagnose.TrackSelection{Feed: o.feed, Output: o.name}
	isTS := func(m sdp.Media) bool { return m.IsPlayable() && rtp.CodecOf(m.Encoding) == rtp.MP2T }
	if i := slices.IndexFunc(media, isTS); i >= 0 && o.mediaType != "video" { // passed through, or not demuxed yet
		tracks.Carried = []sdp.Media{media[i]}
		return tracks
	}
	for _, mediaType := range []string{"video", "audio"} {
		if o.mediaType == "" || o.mediaType == mediaType {
			tracks.Choose(media, mediaType, o.carries)
		}
	}
	return tracks
}

// carries reports whether the packager supports track in combination with others. It finds out by creating a packager
// that never runs, so that no second list of codecs has to be maintained.
func (o *PackagerOutput[P]) carries(track sdp.Media, others []sdp.Media) bool {
	unread := o.feed.Flow.NewReader()
	if _, err := o.newPackager(&unread, []sdp.Media{track}); err != nil {
		return false
	}
	packager, _ := o.newPackager(&unread, append(slices.Clone(others), track))
	p, ok := any(packager).(*mp4.Packager) // only MP4 refuses combinations
	return !ok || !errors.Is(errors.Join(p.TrackErrors()...), codec.ErrUnsupported)
}

// Acquire returns the packager, and starts it if necessary; it has then processed the GOP cache. Each successful call
// must be paired with Release.
func (o *PackagerOutput[P]) Acquire() (P, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	var none P
	if o.packager == none {
		src, media := o.feed.Flow, o.feed.SDP.Media
		if !o.passesTS {
			src, media = o.feed.Elementary()
		}
		o.reader = o.newReader(src)
		packager, err := o.newPackager(&o.reader, media)
		if err != nil {
			o.reader.Stop()
			return none, err
		}
		for packager.Work(live.WorkQuantum) {
		}
		o.packager, o.users, o.leave = packager, 0, src.Join(o)
		if p, ok := any(packager).(diagnose.TrackErrorReporter); ok {
			leave, unmonitor := o.leave, diagnose.MonitorOf(o.feed).Watch(p)
			o.leave = func() { leave(); unmonitor() }
		}
		packager.Work(live.WorkQuantum) // catch up on what arrived before Join
	}
	o.users++
	return o.packager, nil
}

// Release undoes one call of Acquire. The packager stops when its last user has released it.
func (o *PackagerOutput[P]) Release(packager P) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.packager != packager {
		return // the feed has ended
	}
	if o.users--; o.users == 0 {
		o.stop()
	}
}

// end closes the packager, which ends the responses of its viewers.
func (o *PackagerOutput[P]) end() {
	o.mu.Lock()
	defer o.mu.Unlock()
	var none P
	if o.packager != none {
		o.packager.Close()
		o.Viewers.Flush() // the workers may have stopped
		o.stop()
	}
}

// stop drops the packager, unregisters from the fan-out workers, and stops reading the feed. The stream's lock must be
// held.
func (o *PackagerOutput[P]) stop() {
	o.leave()
	o.reader.Stop()
	var none P
	o.packager = none
}

// Flush implements flow.Receiver.
func (o *PackagerOutput[P]) Flush(flow.DatagramBatch) (left bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	var none P
	if o.packager == none {
		return false
	}
	o.reader.CatchUp()
	left = o.packager.Work(live.WorkQuantum)
	o.Viewers.Publish()
	return left
}

// Abort implements flow.AbortableReceiver. The viewers are disconnected, and the next one gets a new packager.
func (o *PackagerOutput[P]) Abort(error) { o.end() }

// Close implements live.Output.
func (o *PackagerOutput[P]) Close(context.Context) { o.end() }

// Reset implements live.ResettableOutput.
func (o *PackagerOutput[P]) Reset() {
	if !o.passesTS {
		o.end()
	}
}
