package page

import (
	"bytes"
	_ "embed"
	"html/template"
	"net/http"
)

var (
	//go:embed vod.html
	filmHTML string
	//go:embed vod_file.js
	filmJS string
	//go:embed vod_playlist.js
	segmentsJS string

	filmPage = parse(filmHTML)
)

// Film is a page that plays a file beside it, with a place to go to in it. It is the same for everybody.
func VODFile(name, file string) (header http.Header, html []byte) {
	return film(name, file, "", filmJS, "media-src 'self'")
}

// Segments is such a page that plays what a playlist beside it lists, of a media type with its codecs.
func VODPlaylist(name, playlist, media string) (header http.Header, html []byte) {
	return film(name, playlist, media, segmentsJS, "media-src blob:; connect-src 'self'")
}

func film(name, file, media, js, may string) (http.Header, []byte) {
	var b bytes.Buffer
	template.Must(filmPage, filmPage.Execute(&b, struct {
		Name, File, Type string
		CSS              template.CSS
		JS               template.JS
	}{name, file, media, template.CSS(css), template.JS(js)})) // it has room, and all that the template names
	return http.Header{
		"Content-Type":            {"text/html; charset=utf-8"},
		"Content-Security-Policy": {"default-src 'none'; " + may + "; style-src " + hash(css) + "; script-src " + hash(js) + "; base-uri 'none'; form-action 'none'"},
		"Referrer-Policy":         {"no-referrer"}, // the URL may have a token
		"X-Content-Type-Options":  {"nosniff"},
	}, b.Bytes()
}
