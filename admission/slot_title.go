package admission

import (
	"slices"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/traffic/manifest"
)

// A client has one slot for all streams in a folder, because an edge that lacks their multivariant playlist cannot tell
// renditions from channels. It thus counts once toward all limits but that of a stream, and has the same identity at
// every edge. Its slot has the title that it plays.

const (
	// overlapTimeout is longer than a segment. A client that requests two titles for that long plays both.
	overlapTimeout = 12 * time.Second
	// maxOtherTitles bounds viewerSlot.others.
	maxOtherTitles = 64
)

// An otherTitle is a further stream in the folder of a slot that its client has recently requested. The client keeps
// its place there, since the request for another title may be that of a second player.
type otherTitle struct {
	title, top string
	usedAt     time.Time
	isCounted  bool // it is known to be played too, and so shows as a viewer
}

// hasTitle reports whether the slot needs no change for a request.
func (v *viewerSlot) hasTitle(id *viewerIdentity) bool {
	return id.top == "" || v.stream == id.stream && len(v.others) == 0
}

// play records that the client of p requests the title of id, or refuses that. The remaining methods need st.mu.
func (st *viewerSlotTable) play(p *viewerSlot, id *viewerIdentity, now time.Time) error {
	if p.hasTitle(id) {
		return nil
	}
	st.followRenames()
	i := slices.IndexFunc(p.others, func(o otherTitle) bool { return o.title == id.stream })
	isConcurrent := now.Sub(p.overlapSince) > overlapTimeout && now.Sub(p.playedAt) < overlapTimeout
	mayCountAlready := !p.isCounted || p.hasMoved && p.top == "" // at another edge
	if p.stream != id.stream && !mayCountAlready {
		if err := st.checkKicked(id, now); err != nil {
			return err
		}
		if err := st.checkStreamLimit(id); err != nil && i < 0 {
			return err
		}
	}
	if i >= 0 && isConcurrent {
		p.others[i].usedAt = now
		st.countOther(&p.others[i], p.isCounted)
		return nil
	}
	if len(p.others) == 0 {
		p.overlapSince, p.playedAt = now, now
	}
	if p.top != "" && len(p.others) < maxOtherTitles {
		p.others = append(p.others, otherTitle{title: p.stream, top: p.top, usedAt: p.playedAt})
		addCount(st.heldPlaces, p.stream, 1)
	}
	p.top, p.playedAt = id.top, now
	st.setTitle(p, id.stream)
	return nil
}

// setTitle moves a slot to another stream.
func (st *viewerSlotTable) setTitle(p *viewerSlot, title string) {
	st.dropOthers(p, func(o otherTitle) bool { return o.title == title })
	if p.stream == title {
		return
	}
	st.setCounted(p, false)
	st.countSlot(p.stream, -1)
	p.stream = strings.Clone(title)
	st.countSlot(p.stream, 1)
	if st.roster != nil {
		st.roster.Release(p.enrolled.ID, true)
		p.enrolled.Stream = groupOf(countByStream, title)
	}
	st.claim(p)
}

func (st *viewerSlotTable) countOther(o *otherTitle, isCounted bool) {
	switch {
	case isCounted && !o.isCounted:
		addCount(st.otherViewers, o.title, 1)
	case !isCounted && o.isCounted:
		addCount(st.otherViewers, o.title, -1)
	}
	o.isCounted = isCounted
}

func (st *viewerSlotTable) dropOthers(p *viewerSlot, isOver func(otherTitle) bool) {
	p.others = slices.DeleteFunc(p.others, func(o otherTitle) bool {
		if !isOver(o) {
			return false
		}
		st.countOther(&o, false)
		addCount(st.heldPlaces, o.title, -1)
		return true
	})
}

// followRenames gives the slots their current titles, as when a folder has turned out to have a second stream.
func (st *viewerSlotTable) followRenames() {
	renames := st.index.Renames()
	if renames == st.renames {
		return
	}
	st.renames = renames
	for _, p := range st.http {
		if p.top == "" {
			continue
		}
		if f := st.index.Lookup(p.top); f.Folder == p.key.stream {
			st.dropOthers(p, func(o otherTitle) bool { return st.index.Lookup(o.top).Title != o.title })
			st.setTitle(p, f.Title)
		}
	}
}

// heldFolder returns the folder of a slot that an HTTP viewer holds at any edge, and that covers a file, or else "".
func (st *viewerSlotTable) heldFolder(k httpSlotKey, f *manifest.File) string {
	st.mu.Lock()
	defer st.mu.Unlock()
	for _, k.stream = range [...]string{f.Referrer.Folder, f.Folder} { // a slot from before the manifest must expire
		if st.http[k] != nil || st.isInRoster(k) {
			return k.stream
		}
	}
	if p := st.lastPlayed[k.addr]; f.IsShared && p != nil && p.key == (httpSlotKey{k.addr, k.subject, p.key.stream, 0}) {
		return p.key.stream
	}
	return ""
}

func (st *viewerSlotTable) checkStreamLimit(id *viewerIdentity) error {
	if id.isForPages {
		return nil
	}
	viewers := st.heldPlaces[id.stream]
	for _, path := range id.streams() {
		viewers += st.clusterCount(countByStream, path)
	}
	if id.playlist && id.top == "" { // a new multivariant playlist may join the titles of its folder
		viewers = max(viewers, st.folderViewers[id.stream])
	}
	if isAtLimit(viewers, int(st.o.Classes.share(id.class, int64(st.o.PerStream)))) {
		return refuseAtLimit(proxy.Full, "per-stream viewer limit reached (-admission.per-stream)")
	}
	return nil
}
