// Package remux runs the packagers that turn a feed into one continuous stream: fragmented MP4, MPEG-TS, JPEG or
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
	"weir/splitter/internal/format/codec"
	"weir/splitter/internal/format/rtpjpeg"
	"weir/splitter/internal/live"
	"weir/splitter/mp4"
	"weir/splitter/mpegts"
	"weir/splitter/radio"
)

// A Stream is the live.Output that runs one packager of type P for a feed. The packager exists while the stream has
// users, and all of them read the same bytes.
type Stream[P Packager] struct {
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
	JPEG = newKind(packagerFactory[*rtpjpeg.Packager]{
		name: "live.mjpeg", mediaType: "video", newReader: (*flow.Flow).NewReader,
		newPackager: func(from *flow.Reader, media []sdp.Media) (*rtpjpeg.Packager, error) {
			return rtpjpeg.NewPackager(from, media)
		},
	})
	// Audio holds one kind of audio-only output for each file extension in radio.Formats.
	Audio = audioKinds()
)

func newKind[P Packager](of packagerFactory[P]) *live.OutputKind[*Stream[P]] {
	return &live.OutputKind[*Stream[P]]{New: func(f *live.Feed) *Stream[P] {
		return &Stream[P]{Viewers: f.NewGroup(), feed: f, packagerFactory: of}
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

func audioKinds() map[string]*live.OutputKind[*Stream[*radio.Packager]] {
	kinds := map[string]*live.OutputKind[*Stream[*radio.Packager]]{}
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
func (s *Stream[P]) Select() live.TrackSelection {
	media := s.feed.SDP.Media
	if !s.passesTS {
		media = s.feed.ElementaryTracks()
	}
	tracks := live.TrackSelection{Feed: s.feed, Output: s.name}
	isTS := func(m sdp.Media) bool { return m.IsPlayable() && rtp.CodecOf(m.Encoding) == rtp.MP2T }
	if i := slices.IndexFunc(media, isTS); i >= 0 && s.mediaType != "video" { // passed through, or not demuxed yet
		tracks.Carried = []sdp.Media{media[i]}
		return tracks
	}
	for _, mediaType := range []string{"video", "audio"} {
		if s.mediaType == "" || s.mediaType == mediaType {
			tracks.Choose(media, mediaType, s.carries)
		}
	}
	return tracks
}

// carries reports whether the packager supports track in combination with others. It finds out by creating a packager
// that never runs, so that no second list of codecs has to be maintained.
func (s *Stream[P]) carries(track sdp.Media, others []sdp.Media) bool {
	unread := s.feed.Flow.NewReader()
	if _, err := s.newPackager(&unread, []sdp.Media{track}); err != nil {
		return false
	}
	packager, _ := s.newPackager(&unread, append(slices.Clone(others), track))
	p, ok := any(packager).(*mp4.Packager) // only MP4 refuses combinations
	return !ok || !errors.Is(errors.Join(p.TrackErrors()...), codec.ErrUnsupported)
}

// Acquire returns the packager, and starts it if necessary; it has then processed the GOP cache. Each successful call
// must be paired with Release.
func (s *Stream[P]) Acquire() (P, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var none P
	if s.packager == none {
		src, media := s.feed.Flow, s.feed.SDP.Media
		if !s.passesTS {
			src, media = s.feed.Elementary()
		}
		s.reader = s.newReader(src)
		packager, err := s.newPackager(&s.reader, media)
		if err != nil {
			s.reader.Stop()
			return none, err
		}
		for packager.Work(live.WorkQuantum) {
		}
		s.packager, s.users, s.leave = packager, 0, src.Join(s)
		if p, ok := any(packager).(live.TrackErrorSource); ok {
			leave, unmonitor := s.leave, s.feed.MonitorTracks(p)
			s.leave = func() { leave(); unmonitor() }
		}
		packager.Work(live.WorkQuantum) // catch up on what arrived before Join
	}
	s.users++
	return s.packager, nil
}

// Release undoes one call of Acquire. The packager stops when its last user has released it.
func (s *Stream[P]) Release(packager P) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.packager != packager {
		return // the feed has ended
	}
	if s.users--; s.users == 0 {
		s.stop()
	}
}

// end closes the packager, which ends the responses of its viewers.
func (s *Stream[P]) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	var none P
	if s.packager != none {
		s.packager.Close()
		s.Viewers.Flush() // the workers may have stopped
		s.stop()
	}
}

// stop drops the packager, unregisters from the fan-out workers, and stops reading the feed. The stream's lock must be
// held.
func (s *Stream[P]) stop() {
	s.leave()
	s.reader.Stop()
	var none P
	s.packager = none
}

// Flush implements flow.Receiver.
func (s *Stream[P]) Flush(flow.Batch) (left bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var none P
	if s.packager == none {
		return false
	}
	s.reader.CatchUp()
	left = s.packager.Work(live.WorkQuantum)
	s.Viewers.Publish()
	return left
}

// Abort implements flow.Aborter. The viewers are disconnected, and the next one gets a new packager.
func (s *Stream[P]) Abort(error) { s.end() }

// Close implements live.Output.
func (s *Stream[P]) Close(context.Context) { s.end() }

// Reset implements live.ResettableOutput.
func (s *Stream[P]) Reset() {
	if !s.passesTS {
		s.end()
	}
}
