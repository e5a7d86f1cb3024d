//go:build e2e

package soak

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"weir/cmd/weir/internal/harness"
	"weir/proxy"
)

// An entry is a segment or a part in a media playlist.
type entry struct {
	position
	discontinuity int // its sequence number
	uri, init     string
	isPart, isGap bool
	date          time.Time // may be zero
}

// A position is a media sequence number, and the index of a part. That of a segment follows those of its parts.
type position struct{ number, part int }

func (p position) isBefore(o position) bool {
	return cmp.Or(p.number-o.number, p.part-o.part) < 0
}

func uriOf(line string) string {
	_, rest, _ := strings.Cut(line, `URI="`)
	uri, _, _ := strings.Cut(rest, `"`)
	return uri
}

// parsePlaylist returns the entries of a live playlist, and the number of the segment after its last.
func parsePlaylist(text string, withParts bool) (all []entry, end int, err error) {
	var e entry
	for line := range strings.SplitSeq(text, "\n") {
		switch name, value, _ := strings.Cut(strings.TrimPrefix(line, "#EXT-X-"), ":"); {
		case name == "MEDIA-SEQUENCE":
			e.number, err = strconv.Atoi(value)
		case name == "DISCONTINUITY-SEQUENCE":
			e.discontinuity, err = strconv.Atoi(value)
		case name == "DISCONTINUITY":
			e.discontinuity++
		case name == "MAP":
			e.init = uriOf(line)
		case name == "PROGRAM-DATE-TIME":
			e.date, err = time.Parse(time.RFC3339, value)
		case name == "GAP":
			e.isGap = true
		case name == "ENDLIST":
			err = errors.New("the playlist has ended")
		case name == "PART" && withParts:
			part := e
			part.uri, part.isPart, part.isGap = uriOf(line), true, strings.Contains(line, "GAP=YES")
			all = append(all, part)
			e.part, e.date = e.part+1, time.Time{}
		case line != "" && line[0] != '#':
			e.uri = line
			all = append(all, e)
			e = entry{position: position{number: e.number + 1}, discontinuity: e.discontinuity, init: e.init}
		}
		if err != nil {
			return nil, 0, err
		}
	}
	return all, e.number, nil
}

// An hlsPlayer follows one media playlist by its sequence numbers.
type hlsPlayer struct {
	*session
	client *http.Client
	url    *url.URL
	tracks []track
	mp4    mp4Demuxer

	next    position
	played  entry
	text    string // of the last playlist
	entries []entry
	end     int
}

// playHLS plays one variant, and its audio if that is separate.
func (s *session) playHLS() error {
	client := &http.Client{Transport: &http.Transport{DisableCompression: true}, Timeout: 30 * time.Second}
	defer client.CloseIdleConnections()
	players, ctx := errgroup.WithContext(s.ctx)
	newPlayer := func(u *url.URL, tracks ...track) *hlsPlayer {
		return &hlsPlayer{
			session: &session{s.checker, s.bed, ctx}, client: client, url: u, tracks: tracks,
			mp4: mp4Demuxer{checker: s.checker},
		}
	}
	if s.stream.source() == cached {
		return newPlayer(s.url("http", harness.HTTPPort, "/"+originPlaylist), video, audio).follow()
	}
	index := newPlayer(s.url("http", harness.HTTPPort, "/index.m3u8"))
	text, err := index.fetch(*index.url)
	if err != nil {
		return err
	}
	var variants []string
	tracks := []track{video, audio}
	for line := range strings.SplitSeq(string(text), "\n") {
		if strings.Contains(line, "TYPE=AUDIO") && uriOf(line) != "" {
			tracks = []track{video}
			players.Go(newPlayer(index.resolve(uriOf(line)), audio).follow)
		} else if line != "" && line[0] != '#' {
			variants = append(variants, line)
		}
	}
	players.Go(newPlayer(index.resolve(variants[s.edge.index%len(variants)]), tracks...).follow)
	return players.Wait()
}

func (p *hlsPlayer) resolve(uri string) *url.URL {
	name, query, _ := strings.Cut(uri, "?")
	if !strings.Contains(query, "token=") {
		query = strings.TrimPrefix(query+"&token="+p.bed.viewToken, "&")
	}
	return p.url.ResolveReference(&url.URL{Path: name, RawQuery: query})
}

func (p *hlsPlayer) fetch(u url.URL) ([]byte, error) {
	if p.habit == roam {
		u.Host = p.bed.upEdge(rand.IntN(len(p.bed.edges))).host + harness.HTTPPort
	}
	body, err := p.get(p.client, &u)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	return io.ReadAll(body)
}

// follow plays until its edge is gone, or until ten reloads in a row have failed.
func (p *hlsPlayer) follow() error {
	defer p.recoverCorrupt()
	for failures, canBlock := 0, false; ; {
		err := p.reload(canBlock)
		isGone := errors.Is(err, syscall.ECONNREFUSED) && p.habit != roam
		failures++
		switch {
		case err == nil:
			failures = 0
		case p.ctx.Err() != nil, isGone, failures == 10:
			return err
		default:
			p.note(httpError, 0, err.Error())
		}
		canBlock = err == nil && slices.ContainsFunc(p.entries, func(e entry) bool { return e.isPart })
		if canBlock {
			proxy.Sleep(p.ctx, period[video]/4)
		} else {
			proxy.Sleep(p.ctx, reloadInterval)
		}
	}
}

const reloadInterval = 1300 * time.Millisecond

// reload fetches the playlist, and plays what is new.
func (p *hlsPlayer) reload(blocks bool) error {
	u := *p.url
	if blocks {
		u.RawQuery += fmt.Sprintf("&_HLS_msn=%d&_HLS_part=%d", p.next.number, p.next.part)
	}
	text, err := p.fetch(u)
	if err != nil {
		return err
	}
	entries, end, err := parsePlaylist(string(text), p.kind == lowHLS)
	if err != nil {
		return err
	}
	if problem := p.contradiction(entries, end); problem != "" {
		name := fmt.Sprintf("s%d-%v.m3u8", p.stream.id, p.bed.now())
		p.bed.writeFile(name, p.text+"\n"+string(text))
		p.note(playlist, 0, problem+"; see "+name)
	}
	if p.text == "" && !p.isPast() {
		p.next.number = end - 1
	}
	p.text, p.entries, p.end = string(text), entries, end
	for _, e := range entries {
		if err := p.playEntry(e); err != nil {
			return err
		}
	}
	return nil
}

// contradiction says how a playlist contradicts the last one, if it does. A cached one may be a segment older.
func (p *hlsPlayer) contradiction(entries []entry, end int) string {
	if end < p.end-1 {
		return fmt.Sprint("the media sequence goes back by ", p.end-end)
	}
	known := map[int]entry{}
	for _, e := range p.entries {
		if !e.isPart {
			known[e.number] = e
		}
	}
	for _, e := range entries {
		was, ok := known[e.number]
		hasChanged := was.uri != e.uri || was.discontinuity != e.discontinuity
		if ok && !e.isPart && hasChanged {
			return fmt.Sprintf("segment %d was %s in discontinuity %d, and is %s in %d",
				e.number, was.uri, was.discontinuity, e.uri, e.discontinuity)
		}
	}
	return ""
}

func (p *hlsPlayer) playEntry(e entry) error {
	after := position{number: e.number + 1}
	if e.isPart {
		after = position{e.number, e.part + 1}
	}
	if !p.next.isBefore(after) {
		return nil
	}
	hasItsParts := !e.isPart && e.number == p.next.number && p.next.part > 0
	if !hasItsParts && !e.isGap {
		if err := p.load(e); err != nil {
			return err
		}
	}
	p.next = after
	return nil
}

func (p *hlsPlayer) load(e entry) (err error) {
	var init []byte
	if e.init != p.played.init {
		if init, err = p.fetch(*p.resolve(e.init)); err != nil {
			return err
		}
	}
	media, err := p.fetch(*p.resolve(e.uri))
	if err != nil {
		return err
	}
	if e.discontinuity != p.played.discontinuity {
		p.signalDiscontinuity(p.tracks...)
	}
	if p.tracks[0] == video {
		p.setDate(e.date)
	}
	p.played = e
	read := p.mp4.read
	if e.init == "" {
		read = newTSDemuxer(p.checker).read // the origin's continuity counters restart in each segment
	}
	if err := read(bytes.NewReader(append(init, media...))); err != nil {
		p.note(corrupt, 0, e.uri+": "+err.Error())
	}
	return nil
}
