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
type renditions struct {
	what   *sdp.Session
	all    []*rendition
	begins time.Duration // when the first picture is shown, or the first sound is heard if there is only that, by the encoder's clock
	lacks  string        // what is not given, and why
	due    tsrtp.Pacer
	end    context.CancelFunc

	mu    sync.Mutex
	shift time.Duration // of the newest clock
	given time.Duration // the newest time of which there has been something
}

var (
	_ live.Source   = (*renditions)(nil)
	_ live.Follower = (*renditions)(nil)
	_ live.Partial  = (*renditions)(nil)
)

// A rendition is what comes by one playlist.
type rendition struct {
	*list
	in     container
	number int // of the first track in the description
	first  *segment
	broken int // segments in a row that could not be read to the end

	begun  bool
	shift  time.Duration // is added to the encoder's clock
	played time.Duration // until when there is media
	tardy  time.Time     // since when it has been behind the others; zero: it is not
}

// openRenditions goes on with the first segment of a playlist. sound is the playlist of that, if there is one.
func openRenditions(ctx context.Context, l *list, first *segment, sound *list, end context.CancelFunc) (*renditions, error) {
	r := &renditions{end: end}
	main, err := r.add(l, first)
	if err != nil {
		return nil, err
	}
	err = main.in.read(first, func(x *bmff.Sample) error {
		if x.Track > 0 {
			return nil
		}
		r.begins = x.Shown
		return errEnough
	})
	if !errors.Is(err, errEnough) {
		return nil, live.BadSourcef("the first segment cannot be read: %w", cmp.Or(err, errEmpty))
	}
	if all := main.in.tracks(); sound != nil && all[len(all)-1].Type != "audio" {
		if err := r.hear(ctx, sound, l.left(l.next-1)+l.now.Target); err != nil {
			r.lacks = lacksSound(err)
		}
	}
	r.what, err = bmff.Describe(r.tracks())
	return r, err
}

func lacksSound(why error) string {
	return fmt.Sprintf("the sound, which has a playlist of its own: %v", why)
}

var errEmpty = errors.New("there is nothing in it")

// hearWithin is how long sound is tried for that is not there. Somebody waits for the pictures.
const hearWithin = 2 * time.Second

// hear takes in the playlist of the sound, from so long before its end.
func (r *renditions) hear(ctx context.Context, sound *list, left time.Duration) (err error) {
	var first *segment
	err = sound.again(ctx, hearWithin, func(ctx context.Context) error {
		err := sound.load(ctx)
		if err == nil {
			first, err = sound.begin(ctx, sound.before(left))
		}
		return err
	})
	if err == nil {
		_, err = r.add(sound, first)
	}
	sound.spare = true
	return err
}

// add takes a playlist in, whose first segment has been got.
func (r *renditions) add(l *list, first *segment) (*rendition, error) {
	kind := "video"
	if len(r.all) > 0 {
		kind = "audio"
	}
	s := &rendition{list: l, first: first, number: len(r.tracks())}
	var err error
	if s.in, err = contain(first, kind, s.number, r.begins); err != nil {
		return nil, err
	}
	r.all = append(r.all, s)
	return s, nil
}

// tracks are those of all playlists, as they are numbered in the description.
func (r *renditions) tracks() (all []*bmff.Track) {
	for _, s := range r.all {
		all = append(all, s.in.tracks()...)
	}
	return all
}

// Description implements Source.
func (r *renditions) Description() *sdp.Session { return r.what }

// Missing implements Partial.
func (r *renditions) Missing() string { return r.lacks }

// Follow implements Follower.
func (r *renditions) Follow(before live.Follower) {
	b, ok := before.(*renditions)
	if !ok || len(b.all) != len(r.all) {
		return
	}
	for i, s := range r.all {
		if s.resume(b.all[i].list) {
			s.first.data, s.first.next = nil, s.next
		}
	}
}

// Run implements Source. All tracks have one clock, which reports tell.
func (r *renditions) Run(ctx context.Context, to live.Sink) error {
	getting, stop := context.WithCancel(ctx)
	defer stop()
	r.due.MaxWait = r.most()
	date := rtp.NTP(time.Now())
	for i, t := range r.tracks() {
		to.Report(i, date, t.Timestamp(r.begins))
	}
	ended := make(chan error, len(r.all))
	for _, s := range r.all {
		go func() {
			defer proxy.Recover(s.web.Log, proxy.ScopeSource, func(cause error) { ended <- cause })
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
func (r *renditions) Close() { r.end() }

func (s *rendition) run(ctx context.Context, r *renditions, to live.Sink) error {
	first := s.first
	s.first = nil
	return s.each(ctx, first, func(next *segment) error { return s.play(ctx, r, next, to) })
}

// errPast is why a segment is not played: the others have gone on.
var errPast = errors.New("it comes too late")

// play gives a segment, or as much as can be read of it.
func (s *rendition) play(ctx context.Context, r *renditions, next *segment, to live.Sink) error {
	if len(next.data) == 0 {
		return nil
	}
	placed := false
	err := s.in.read(next, func(x *bmff.Sample) error {
		if !placed {
			s.place(r, x.Decoded)
			placed = true
			if s.overdue(r, x.Decoded+s.shift) > next.lasts {
				return errPast
			}
		}
		x.Decoded, x.Shown = x.Decoded+s.shift, x.Shown+s.shift
		s.played = max(s.played, x.Decoded+x.Lasts)
		if x.Shown >= r.begins {
			s.give(ctx, r, x, to)
		}
		return ctx.Err()
	})
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err == nil || errors.Is(err, errPast):
		s.broken = 0
		return nil
	case errors.Is(err, errTracks):
		return err
	}
	if s.broken++; s.broken < behind {
		return nil
	}
	return err
}

// unheard is by how much sound may be late that is still given. Pictures need those before them.
const unheard = time.Second

// give gives a sample when it is due.
func (s *rendition) give(ctx context.Context, r *renditions, x *bmff.Sample, to live.Sink) {
	by := s.overdue(r, x.Decoded)
	if by > unheard && s.in.tracks()[x.Track].Type == "audio" {
		return
	}
	if by == 0 {
		r.due.WaitUntil(ctx, tsrtp.Ticks(x.Decoded))
	}
	if ctx.Err() == nil {
		now := time.Now()
		s.in.write(x, func(pkt []byte) { to.Packet(s.number+x.Track, pkt, now) })
		r.mu.Lock()
		r.given = max(r.given, x.Decoded)
		r.mu.Unlock()
	}
}

// catchUp is how long a playlist may be behind the others. Who has only been away has more to give by then.
const catchUp = 5 * time.Second

// overdue is by how much something is late while others have gone on. It is 0 if they have not, or are to wait for a playlist that stays
// behind.
func (s *rendition) overdue(r *renditions, at time.Duration) time.Duration {
	now := time.Now()
	r.mu.Lock()
	by := r.given - at
	r.mu.Unlock()
	if by = min(by, r.due.Lateness(tsrtp.Ticks(at), now)); by <= tsrtp.MaxLateness {
		s.tardy = time.Time{}
		return 0
	}
	if s.tardy.IsZero() {
		s.tardy = now
	}
	if now.Sub(s.tardy) > catchUp {
		return 0
	}
	return by
}

// errTracks says that players would have to begin anew.
var errTracks = errors.New("the playlist has other tracks now")

// sameTracks is errTracks if players of some tracks cannot go on with others. Pictures may become others.
func sameTracks(before, now []*bmff.Track) error {
	if !slices.EqualFunc(before, now, func(a, b *bmff.Track) bool { return b.IsCompatible(a) }) {
		return errTracks
	}
	return nil
}

// most is how long a playlist may have nothing before that is another clock. If sound has one of its own, it goes on meanwhile, and
// pictures must not come earlier for that.
func (r *renditions) most() time.Duration {
	if len(r.all) == 1 {
		return tsrtp.MaxGap
	}
	return time.Minute
}

// overlap is how much a segment may have of what the one before had.
const overlap = time.Second

// place finds where a segment goes that begins at a time of its encoder. If that has begun anew, its clock is another one. The
// first playlist that gets there says by how much, for the others as well: so sound and pictures stay together.
func (s *rendition) place(r *renditions, begins time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	follows := func(shift time.Duration) bool {
		at := begins + shift
		return at > s.played-overlap && at < max(s.played, r.given)+r.most()
	}
	if !s.begun || follows(s.shift) {
		s.begun = true
		return
	}
	if !follows(r.shift) {
		r.shift = s.played - begins
	}
	s.shift = r.shift
}
