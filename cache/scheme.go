package cache

import (
	"net/http"
	"slices"
	"strings"

	"weir/cache/internal/media"
	"weir/cache/internal/rules"
	"weir/cache/internal/sharing"
	"weir/proxy"
)

// An application takes the scheme of its links and redirects from X-Forwarded-Proto. The fill for a document that is
// requested over HTTPS has that header, and its response varies by it. A plain fill has none, and its response also
// serves HTTPS viewers if it cannot have links.

// maxPageSize is the size in bytes above which a text is a download.
const maxPageSize = 4 << 20

// markScheme replaces the client's X-Forwarded-Proto with what a fill sends. A peer has done so for its own viewer.
func (v *viewerRequest) markScheme(q *lookupRequest) {
	h := v.req.Header
	isHTTPS := sharing.IsForHTTPS(h)
	if !v.isFromPeer() {
		isHTTPS = proxy.ViewerFrom(v.req.Context()).IsHTTPS() && v.c.isDocumentURL(v.key, q.path)
	}
	sharing.SetScheme(h, isHTTPS)
	if isHTTPS && v.isFromPeer() {
		v.w.Header().Set(proxy.SchemeHeader, "https")
	}
}

// withScheme returns id, or another ID for a request with the header h that is for HTTPS.
func withScheme(id string, h http.Header) string {
	if sharing.IsForHTTPS(h) {
		return id + "\x00https"
	}
	return id
}

// findingID identifies the document of a fill. That it is storable with one scheme, as a redirect to HTTPS is, says
// nothing about the other.
func (a *fillRequest) findingID() string { return withScheme(a.Key.ID, a.Header) }

func (m *objectMetadata) isForHTTPS() bool { return slices.Contains(m.Vary, sharing.SchemeHeader) }

// fitsScheme reports whether the object may serve a plain request, or one for HTTPS.
func (m *objectMetadata) fitsScheme(isHTTPS bool) bool {
	if m.isForHTTPS() {
		return isHTTPS
	}
	return !isHTTPS || !m.mayDependOnScheme()
}

// mayDependOnScheme reports whether the response may differ for HTTPS, unlike a key, media or a download.
func (m *objectMetadata) mayDependOnScheme() bool {
	if m.Status != http.StatusOK {
		return true
	}
	if m.isMedia() {
		return false
	}
	if names, _ := rules.VaryOf(m.Header); slices.Contains(names, sharing.SchemeHeader) {
		return true
	}
	isAttachment := strings.HasPrefix(m.Header.Get("Content-Disposition"), "attachment")
	if m.Class == media.EncryptionKey || isAttachment || m.Size > maxPageSize {
		return false
	}
	mediaType, _, _ := strings.Cut(strings.ToLower(m.Header.Get("Content-Type")), ";")
	mediaType = strings.TrimSpace(mediaType)
	isText := func(suffix string) bool { return strings.HasSuffix(mediaType, suffix) }
	return mediaType == "" || strings.HasPrefix(mediaType, "text/") ||
		slices.ContainsFunc([]string{"json", "xml", "javascript"}, isText)
}

// copiesForScheme returns the objects that fit the scheme of a request. It does not change all.
func copiesForScheme(all []*object, isHTTPS bool) []*object {
	isOther := func(o *object) bool { return !o.meta.Load().fitsScheme(isHTTPS) }
	if !slices.ContainsFunc(all, isOther) {
		return all
	}
	return slices.DeleteFunc(slices.Clone(all), isOther)
}

// copiesForFastPath is copiesForScheme for the fast path, which does not see the scheme that a peer asks for.
func (c *Cache) copiesForFastPath(all []*object, q *lookupRequest) []*object {
	if len(all) == 1 && all[0].meta.Load().Class == media.Segment && len(all[0].meta.Load().Vary) == 0 { // the hot case
		return all
	}
	v := q.fast.Viewer
	isHTTPS := (v.Peer || v.IsHTTPS()) && c.isDocumentURL(q.key, q.path)
	if isHTTPS && v.Peer {
		return nil
	}
	return copiesForScheme(all, isHTTPS)
}
