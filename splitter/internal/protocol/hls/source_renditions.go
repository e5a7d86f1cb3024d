package hls

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"weir/proxy"
	"weir/proxy/rtp"
	"weir/proxy/sdp"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/tsrtp"
	"weir/splitter/internal/live"
)

// Renditions are a live playlist of HLS that becomes tracks of pictures and sound: its segments are fragmented MP4, or the sound has a
// playlist of its own. All is given as it is due, each playlist by a goroutine: none waits for the other.
type renditionSource struct {
	desc     *sdp.Session
	all      []*rendition
	startPTS time.Duration // when the first picture is shown, or the first sound is heard if there is only that, by the encoder's clock
	missing  string        // what is not given, and why
	pacer    tsrtp.Pacer
	cancel   context.CancelFunc

	mu        sync.Mutex
	offset    time.Duration // of the newest clock
	newestDTS time.Duration // the newest time of which there has been something
}

var (
	_ live.Source   = (*renditionSource)(nil)
	_ live.Follower = (*renditionSource)(nil)
	_ live.Partial  = (*renditionSource)(nil)
)

// A rendition is what comes by one playlist.
type rendition struct {
	*playlistFollower
	reader     segmentReader
	firstTrack int // of the first track in the description
	first      *segment
	failures   int // segments in a row that could not be read to the end

	begun     bool
	offset    time.Duration // is added to the encoder's clock
	endDTS    time.Duration // until when there is media
	lateSince time.Time     // since when it has been behind the others; zero: it is not
}

// openRenditions goes on with the first segment of a playlist. sound is the playlist of that, if there is one.
func openRenditionSource(ctx context.Context, l *playlistFollower, first *segment, audio *playlistFollower, end context.CancelFunc) (*renditionSource, error) {
	r := &renditionSource{cancel: end}
	main, err := r.add(l, first)
	if err != nil {
		return nil, err
	}
	err = main.reader.read(first, func(x *bmff.Sample) error {
		if x.Track > 0 {
			return nil
		}
		r.startPTS = x.Shown
		return errStopReading
	})
	if !errors.Is(err, errStopReading) {
		return nil, live.BadSourcef("the first segment cannot be read: %w", cmp.Or(err, errEmpty))
	}
	if all := main.reader.tracks(); audio != nil && all[len(all)-1].Type != "audio" {
		if err := r.addAudio(ctx, audio, l.durationFrom(l.next-1)+l.latest.Target); err != nil {
			r.missing = missingAudio(err)
		}
	}
	r.desc, err = bmff.Describe(r.tracks())
	return r, err
}

func missingAudio(why error) string {
	return fmt.Sprintf("the sound, which has a playlist of its own: %v", why)
}

var errEmpty = errors.New("there is nothing in it")

// hearWithin is how long sound is tried for that is not there. Somebody waits for the pictures.
const audioRetryTimeout = 2 * time.Second

// hear takes in the playlist of the sound, from so long before its end.
func (r *renditionSource) addAudio(ctx context.Context, audio *playlistFollower, left time.Duration) (err error) {
	var first *segment
	err = audio.retry(ctx, audioRetryTimeout, func(ctx context.Context) error {
		err := audio.load(ctx)
		if err == nil {
			first, err = audio.firstSegment(ctx, audio.sequenceBefore(left))
		}
		return err
	})
	if err == nil {
		_, err = r.add(audio, first)
	}
	audio.isOptional = true
	return err
}

// add takes a playlist in, whose first segment has been got.
func (r *renditionSource) add(l *playlistFollower, first *segment) (*rendition, error) {
	kind := "video"
	if len(r.all) > 0 {
		kind = "audio"
	}
	s := &rendition{playlistFollower: l, first: first, firstTrack: len(r.tracks())}
	var err error
	if s.reader, err = newSegmentReader(first, kind, s.firstTrack, r.startPTS); err != nil {
		return nil, err
	}
	r.all = append(r.all, s)
	return s, nil
}

// tracks are those of all playlists, as they are numbered in the description.
func (r *renditionSource) tracks() (all []*bmff.Track) {
	for _, s := range r.all {
		all = append(all, s.reader.tracks()...)
	}
	return all
}

// Description implements Source.
func (r *renditionSource) Description() *sdp.Session { return r.desc }

// Missing implements Partial.
func (r *renditionSource) Missing() string { return r.missing }

// Follow implements Follower.
func (r *renditionSource) Follow(before live.Follower) {
	b, ok := before.(*renditionSource)
	if !ok || len(b.all) != len(r.all) {
		return
	}
	for i, s := range r.all {
		if s.resume(b.all[i].playlistFollower) {
			s.first.data, s.first.next = nil, s.next
		}
	}
}

// Run implements Source. All tracks have one clock, which reports tell.
func (r *renditionSource) Run(ctx context.Context, to live.Sink) error {
	getting, stop := context.WithCancel(ctx)
	defer stop()
	r.pacer.MaxWait = r.maxGap()
	date := rtp.NTP(time.Now())
	for i, t := range r.tracks() {
		to.Report(i, date, t.Timestamp(r.startPTS))
	}
	ended := make(chan error, len(r.all))
	for _, s := range r.all {
		go func() {
			defer proxy.Recover(s.client.Log, proxy.ScopeSource, func(cause error) { ended <- cause })
			ended <- s.run(getting, r, to)
		}()
	}
	var why error
	for range r.all {
		err := <-ended
		if why == nil || errors.Is(why, context.Canceled) {
			why = err
		}
		if !errors.Is(err, errEnded) { // else the others have as much to give
			stop()
		}
	}
	return cmp.Or(ctx.Err(), why)
}

// Close implements Source.
func (r *renditionSource) Close() { r.cancel() }

func (s *rendition) run(ctx context.Context, r *renditionSource, to live.Sink) error {
	first := s.first
	s.first = nil
	return s.forEachSegment(ctx, first, func(next *segment) error { return s.play(ctx, r, next, to) })
}

// errPast is why a segment is not played: the others have gone on.
var errTooLate = errors.New("it comes too late")

// play gives a segment, or as much as can be read of it.
func (s *rendition) play(ctx context.Context, r *renditionSource, next *segment, to live.Sink) error {
	if len(next.data) == 0 {
		return nil
	}
	placed := false
	err := s.reader.read(next, func(x *bmff.Sample) error {
		if !placed {
			s.align(r, x.Decoded)
			placed = true
			if s.lateness(r, x.Decoded+s.offset) > next.duration {
				return errTooLate
			}
		}
		x.Decoded, x.Shown = x.Decoded+s.offset, x.Shown+s.offset
		s.endDTS = max(s.endDTS, x.Decoded+x.Lasts)
		if x.Shown >= r.startPTS {
			s.emit(ctx, r, x, to)
		}
		return ctx.Err()
	})
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err == nil || errors.Is(err, errTooLate):
		s.failures = 0
		return nil
	case errors.Is(err, errTracksChanged):
		return err
	}
	if s.failures++; s.failures < holdBack {
		return nil
	}
	return err
}

// unheard is by how much sound may be late that is still given. Pictures need those before them.
const maxAudioLateness = time.Second

// give gives a sample when it is due.
func (s *rendition) emit(ctx context.Context, r *renditionSource, x *bmff.Sample, to live.Sink) {
	by := s.lateness(r, x.Decoded)
	if by > maxAudioLateness && s.reader.tracks()[x.Track].Type == "audio" {
		return
	}
	if by == 0 {
		r.pacer.WaitUntil(ctx, tsrtp.Ticks(x.Decoded))
	}
	if ctx.Err() == nil {
		now := time.Now()
		s.reader.write(x, func(pkt []byte) { to.Packet(s.firstTrack+x.Track, pkt, now) })
		r.mu.Lock()
		r.newestDTS = max(r.newestDTS, x.Decoded)
		r.mu.Unlock()
	}
}

// catchUp is how long a playlist may be behind the others. Who has only been away has more to give by then.
const catchUpTimeout = 5 * time.Second

// overdue is by how much something is late while others have gone on. It is 0 if they have not, or are to wait for a playlist that stays
// behind.
func (s *rendition) lateness(r *renditionSource, at time.Duration) time.Duration {
	now := time.Now()
	r.mu.Lock()
	by := r.newestDTS - at
	r.mu.Unlock()
	if by = min(by, r.pacer.Lateness(tsrtp.Ticks(at), now)); by <= tsrtp.MaxLateness {
		s.lateSince = time.Time{}
		return 0
	}
	if s.lateSince.IsZero() {
		s.lateSince = now
	}
	if now.Sub(s.lateSince) > catchUpTimeout {
		return 0
	}
	return by
}

// errTracks says that players would have to begin anew.
var errTracksChanged = errors.New("the playlist has other tracks now")

// sameTracks is errTracks if players of some tracks cannot go on with others. Pictures may become others.
func sameTracks(before, now []*bmff.Track) error {
	if !slices.EqualFunc(before, now, func(a, b *bmff.Track) bool { return b.IsCompatible(a) }) {
		return errTracksChanged
	}
	return nil
}

// most is how long a playlist may have nothing before that is another clock. If sound has one of its own, it goes on meanwhile, and
// pictures must not come earlier for that.
func (r *renditionSource) maxGap() time.Duration {
	if len(r.all) == 1 {
		return tsrtp.MaxGap
	}
	return time.Minute
}

// overlap is how much a segment may have of what the one before had.
const maxOverlap = time.Second

// place finds where a segment goes that begins at a time of its encoder. If that has begun anew, its clock is another one. The
// first playlist that gets there says by how much, for the others as well: so sound and pictures stay together.
func (s *rendition) align(r *renditionSource, begins time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	follows := func(shift time.Duration) bool {
		at := begins + shift
		return at > s.endDTS-maxOverlap && at < max(s.endDTS, r.newestDTS)+r.maxGap()
	}
	if !s.begun || follows(s.offset) {
		s.begun = true
		return
	}
	if !follows(r.offset) {
		r.offset = s.endDTS - begins
	}
	s.offset = r.offset
}
