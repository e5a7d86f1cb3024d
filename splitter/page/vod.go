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

// Film is a page that plays a file beside it, with a place to go to in it. It is the same for everybody.
func VODFile(name, file string) (header http.Header, html []byte) {
	return renderVOD(name, file, "", vodFileJS, "media-src 'self'")
}

// Segments is such a page that plays what a playlist beside it lists, of a media type with its codecs.
func VODPlaylist(name, playlist, media string) (header http.Header, html []byte) {
	return renderVOD(name, playlist, media, vodPlaylistJS, "media-src blob:; connect-src 'self'")
}

func renderVOD(name, file, media, js, sources string) (http.Header, []byte) {
	var b bytes.Buffer
	template.Must(vodPage, vodPage.Execute(&b, struct {
		Name, File, Type string
		CSS              template.CSS
		JS               template.JS
	}{name, file, media, template.CSS(css), template.JS(js)})) // it has room, and all that the template names
	return http.Header{
		"Content-Type":            {"text/html; charset=utf-8"},
		"Content-Security-Policy": {"default-src 'none'; " + sources + "; style-src " + hash(css) + "; script-src " + hash(js) + "; base-uri 'none'; form-action 'none'"},
		"Referrer-Policy":         {"no-referrer"}, // the URL may have a token
		"X-Content-Type-Options":  {"nosniff"},
	}, b.Bytes()
}
