package mpegts

import (
	"slices"

	"weir/splitter/internal/media/teletext"
)

// Many broadcasters name no subtitle page in the PMT, and ffmpeg turns SCTE-35 into unlabeled private data. Such a
// stream gets candidates: tracks that are demultiplexed, but count only from their first text or valid section on. The
// candidate for teletext page 0 adds one for each page with the subtitle flag.

// unannouncedFormat returns the sparse format that a stream may have although the PMT does not say so, or nil.
func (e *pmtEntry) unannouncedFormat() *streamFormat {
	switch {
	case e.isUnlabeled(), e.streamType == 0x06 && e.hasDescriptor(registrationTag, "CUEI"):
		return scte35Format
	case e.isTeletext() && e.subtitlePages() == nil && teletext.Supports(e.language()):
		return teletextFormat
	}
	return nil
}

// foundTracks is like newTracks for the candidates that have been confirmed, so that they outlast a change of the PMT.
func (d *Demuxer) foundTracks(e *pmtEntry) (tracks []*trackDemuxState) {
	for _, t := range d.tracks {
		if t.pid == e.pid && t.format == e.unannouncedFormat() {
			page := teletextPage{t.sparse.page, t.labels.Language, t.labels.Role}
			tracks = append(tracks, d.newSparseTrack(t.format, t.pid, page))
		}
	}
	return tracks
}

// resetCandidates starts the search in the streams of a PMT.
func (d *Demuxer) resetCandidates(streams []pmtEntry) {
	d.candidates = nil
	for _, e := range streams {
		if f := e.unannouncedFormat(); f != nil && d.keepsAll {
			d.addCandidate(f, e.pid, teletextPage{language: e.language()})
		}
	}
}

// addCandidate returns nil if the track is known, or there is no room.
func (d *Demuxer) addCandidate(f *streamFormat, pid uint16, p teletextPage) *trackDemuxState {
	isSame := func(t *trackDemuxState) bool { return t.pid == pid && t.sparse.page == p.number }
	isKnown := slices.ContainsFunc(d.sparse, isSame) || slices.ContainsFunc(d.candidates, isSame)
	if isKnown || len(d.candidates) == maxTracks {
		return nil
	}
	t := d.newSparseTrack(f, pid, p)
	d.candidates = append(d.candidates, t)
	return t
}

// findPages adds a candidate for each new subtitle page in a PES packet of the candidate for page 0.
func (d *Demuxer) findPages(from *trackDemuxState, data []byte, h pesHeader) {
	for _, number := range teletext.SubtitlePages(data) {
		page := teletextPage{number: number, language: from.labels.Language}
		if t := d.addCandidate(teletextFormat, from.pid, page); t != nil {
			d.addSparsePayload(t, data, h)
		}
	}
}

// confirm turns t into a track if it is a candidate. It reports false if there is no room.
func (d *Demuxer) confirm(t *trackDemuxState) bool {
	i := slices.Index(d.candidates, t)
	if i < 0 || len(d.tracks) == maxTracks {
		return i < 0
	}
	t.setIndex(notDescribed)
	d.candidates = slices.Concat(d.candidates[:i], d.candidates[i+1:]) // a copy, since demuxSparse is iterating
	d.tracks, d.sparse = append(d.tracks, t), append(d.sparse, t)
	if d.session != nil {
		d.extendSDP(t)
	}
	return true
}
