package sharing

import (
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"net/netip"
	"path"
	"slices"
	"strings"

	"weir/cache/internal/media"
)

// A document is anything but media: a page, an API's response, another download or a key. Its fills neither use a
// Memory nor change it, so other URLs have no influence on them.

var imageExtensions = []string{".jpg", ".jpeg", ".png", ".gif", ".webp", ".avif", ".svg", ".ico", ".bmp", ".bif"}

// IsMediaName reports whether a path is that of a manifest, audio, video, subtitles or an image.
func IsMediaName(name string) bool {
	if cl := media.ClassOfPath(name); cl != media.Other {
		return cl != media.EncryptionKey
	}
	return slices.Contains(imageExtensions, strings.ToLower(path.Ext(name)))
}

// ViewerHeader has the ViewerID of a request for a document. The response to a personal fill varies by it. Package
// forward keeps it from origins.
const ViewerHeader = "Weir-Viewer"

// ViewerID returns a hash of all that only a personal fill sends.
func ViewerID(addr netip.Addr, query, referer string) (id [32]byte) {
	ip := addr.As16()
	text := append(make([]byte, 0, 256), ip[:]...)
	text = append(append(text, query...), '\n')
	sum := sha256.Sum256(append(text, referer...))
	hex.Encode(id[:], sum[:len(id)/2])
	return id
}

// NewDocumentRequest is Memory.NewRequest for a document.
func NewDocumentRequest(req *http.Request, e Edge) Request {
	r := newSharedRequest(req, e)
	r.IsDocument = true
	r.addHeaders(nil)
	return r
}

// MakePersonal adds the viewer's address, query and Referer. viewer is the header of its request.
func (r *Request) MakePersonal(viewer http.Header) {
	r.Key.Query, r.Header[ViewerHeader] = r.ViewerQuery, viewer[ViewerHeader]
	if referer := viewer["Referer"]; referer != nil {
		r.Header["Referer"] = referer[:1]
	}
	r.addHeaders([]string{ViewerHeader})
}

// IsPersonalFill reports whether MakePersonal has been called.
func (r *Request) IsPersonalFill() bool { return slices.Contains(r.extra, ViewerHeader) }

// repeatDocument is Memory.Repeat for a document. Only an anonymous fill is repeated, for hotlink protection.
func (r *Request) repeatDocument(res *http.Response) *Request {
	if r.IsForLeader() || res.StatusCode != http.StatusForbidden {
		return nil
	}
	return r.nextStep()
}
