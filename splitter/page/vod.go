package page

import (
	"bytes"
	_ "embed"
	"html/template"
	"net/http"
)

var (
	//go:embed vod.html
	vodHTML string
	//go:embed vod_file.js
	vodFileJS string
	//go:embed vod_playlist.js
	vodPlaylistJS string

	vodPage = parse(vodHTML)
)

// VODFile returns a player page for a VOD file at the relative URL file. The page is the same for all viewers, so it
// can be cached.
func VODFile(name, file string) (header http.Header, html []byte) {
	return renderVOD(name, file, "", vodFileJS, "media-src 'self'")
}

// VODPlaylist is like VODFile for an HLS playlist of fMP4 segments. media is their MIME type with codecs.
func VODPlaylist(name, playlist, media string) (header http.Header, html []byte) {
	return renderVOD(name, playlist, media, vodPlaylistJS, "media-src blob:; connect-src 'self'")
}

func renderVOD(name, file, media, js, sources string) (http.Header, []byte) {
	var b bytes.Buffer
	template.Must(vodPage, vodPage.Execute(&b, struct {
		Name, File, Type string
		CSS              template.CSS
		JS               template.JS
	}{name, file, media, template.CSS(css), template.JS(js)})) // cannot fail: the template and its fields are fixed
	return http.Header{
		"Content-Type": {"text/html; charset=utf-8"},
		"Content-Security-Policy": {"default-src 'none'; " + sources + "; style-src " + hash(css) + "; script-src " +
			hash(js) + "; base-uri 'none'; form-action 'none'"},
		"Referrer-Policy":        {"no-referrer"}, // the URL may contain a token
		"X-Content-Type-Options": {"nosniff"},
	}, b.Bytes()
}
