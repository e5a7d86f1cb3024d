package webui

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"html/template"
	"net/http"
	"strings"
)

// A Page is an HTML template that carries its stylesheet and script inline. Pages on the public port need that: there,
// any other URL may belong to an origin, or need credentials of its own. T is the template's data.
type Page[T any] struct {
	template *template.Template
	policy   string
}

const head = `{{define "head"}}<!DOCTYPE html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>{{.}}</title>
<link rel="icon" href="{{icon}}">
<style>{{style}}</style>
{{- end}}`

// NewPage parses a template, which begins with {{template "head" TITLE}}. css follows ui.css. {{script}} is the source
// of a module in which js can use the functions of ui.js.
func NewPage[T any](html, css, js string) *Page[T] {
	read := func(name string) []byte {
		b, _ := shared.ReadFile(name) // embedded
		return b
	}
	icon := "data:image/svg+xml;base64," + base64.StdEncoding.EncodeToString(read("icon.svg"))
	css = strings.ReplaceAll(string(read("ui.css")), "icon.svg", icon) + css
	js = string(read("ui.js")) + "{\n" + js + "}\n"
	t := template.New("page").Funcs(template.FuncMap{
		"icon":   func() template.URL { return template.URL(icon) },
		"style":  func() template.CSS { return template.CSS(css) },
		"script": func() template.JS { return template.JS(js) },
	})
	sources := strings.NewReplacer("script-src 'self'", "script-src "+hashSource(js),
		"style-src 'self'", "style-src "+hashSource(css), "img-src", "frame-src 'self'; img-src data:")
	return &Page[T]{template.Must(t.Parse(head + html)), sources.Replace(policy)}
}

// hashSource returns the Content-Security-Policy source that allows an inline script or style.
func hashSource(text string) string {
	sum := sha256.Sum256([]byte(text))
	return "'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
}

// Render returns the HTML of the page, and sets its Content-Type and security headers in h.
func (p *Page[T]) Render(h http.Header, data T) []byte {
	var b bytes.Buffer
	template.Must(p.template, p.template.Execute(&b, data)) // only a wrong template fails
	SetSecurityHeaders(h)
	h.Set("Content-Security-Policy", p.policy)
	h.Set("Content-Type", contentTypes[".html"])
	return b.Bytes()
}
