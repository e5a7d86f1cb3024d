package relay

import (
	"cmp"
	"strings"

	"weir/proxy/sdp"
	"weir/proxy/wire"
)

// A viewerTracks is what a viewer knows of a stream from an origin that has described it to him:
// another one, to which his sessions have moved, may name the tracks and number their
// payload types in a way of its own. It is never changed.
type viewerTracks struct {
	sdp      *sdp.Session
	controls []string // the controls, by medium, as the viewer knows them
}

// viewerTracks is what the leg's viewer knows of the stream, nil if nothing; mu is held.
func (uc *upstreamConn) viewerTracks() *viewerTracks {
	if uc.originalTracks != nil || uc.sdp == nil {
		return uc.originalTracks
	}
	t := &viewerTracks{sdp: uc.sdp}
	for _, m := range uc.sdp.Media {
		t.controls = append(t.controls, uc.urls.toViewer(m.Control))
	}
	return t
}

// medium finds the medium that a viewer's SETUP is for, by its control, as he knows it;
// -1 if that is not known. types are his payload types where the origin has others.
func (uc *upstreamConn) findMedia(url string) (index int, m sdp.Media, types *sdp.PayloadTypeMap) {
	uc.mu.Lock()
	defer uc.mu.Unlock()
	t := uc.viewerTracks()
	if t == nil {
		return -1, sdp.Media{}, nil
	}
	for i, m := range t.sdp.Media {
		if len(t.sdp.Media) == 1 || isSameTrack(url, t.controls[i]) {
			return i, m, sdp.MapPayloadTypes(&m, &uc.sdp.Media[i])
		}
	}
	return -1, sdp.Media{}, nil
}

// renames has the viewer's names for tracks lead to those of the next origin, which has
// answered DESCRIBE with res. It reports false where that cannot be.
func (m *migration) mapControls(t *viewerTracks, res *wire.Response) bool {
	base := cmp.Or(res.Header.Get("Content-Base"), res.Header.Get("Content-Location"))
	if _, _, _, absolute := splitURL(base); !absolute {
		base = m.next.urls.originURL()
	}
	var all []controlAlias
	for i, name := range t.controls {
		control := m.sdp.Media[i].Control
		if m.next.urls.toViewer(control) == name {
			continue
		}
		if name == "" || control == "" || control == "*" || hasIllegalChars(base+control) {
			return false
		}
		if _, _, _, absolute := splitURL(control); !absolute {
			control = strings.TrimSuffix(base, "/") + "/" + strings.TrimPrefix(control, "/")
		}
		all = append(all, controlAlias{name, name, control})
	}
	m.next.urls.setAliases(all)
	return true
}

// An alias is a track that an origin calls other than its viewer.
type controlAlias struct {
	name   string // by the viewer, absolute or relative
	viewer string // the same, and once he has asked for it, how he did
	origin string // absolute
}

// rename has names of tracks mean others; nil: none does any more.
func (u *urlMapper) setAliases(all []controlAlias) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.aliases = all
}

// renamed is what the origin calls a track, if it calls it otherwise than the viewer.
func (u *urlMapper) aliasToOrigin(asked string) (origin string, ok bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for i := range u.aliases {
		if a := &u.aliases[i]; isSameTrack(asked, a.name) {
			a.viewer = asked
			return a.origin, true
		}
	}
	return "", false
}

// known is what the viewer calls a track, if he calls it otherwise than the origin.
func (u *urlMapper) aliasToViewer(origin string) (viewer string, ok bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, a := range u.aliases {
		if isSameTrack(origin, a.origin) {
			return a.viewer, true
		}
	}
	return "", false
}

// stream is what the origin calls the stream.
func (u *urlMapper) originURL() string { return u.origin + u.originPath + u.originQuery }
