package main

import (
	"fmt"
	"html"
	"math"
	"strings"
)

const (
	panelWidth, panelHeight = 250.0, 230.0
	panelGap, panelTop      = 50.0, 56.0
)

// plot draws latency against offered load as SVG, on logarithmic axes.
func (s sweep) plot() string {
	panels := []struct {
		title string
		value func(point) float64
	}{
		{"Median read, ms", func(p point) float64 { return p.ReadP50 }},
		{"Median write, ms", func(p point) float64 { return p.WriteP50 }},
		{"p99 of all requests, ms", func(p point) float64 { return p.P99 }},
	}
	lowest := float64(s.Curves[0].Points[0].Offered)
	highest := 2 * lowest
	for _, c := range s.Curves {
		highest = max(highest, float64(c.Points[len(c.Points)-1].Offered))
	}

	var g svg
	g.text(panelGap, 22, "start", s.Title)
	const bottom = panelTop + panelHeight
	y := logScale(0.1, milliseconds(requestTimeout), bottom, panelTop)
	for i, panel := range panels {
		left := panelGap + float64(i)*(panelWidth+panelGap)
		x := logScale(lowest, highest, left, left+panelWidth)
		g.text(left, panelTop-10, "start", panel.title)
		g.text(left+panelWidth/2, bottom+34, "middle", "Offered load, 1,000 requests/s")
		for _, ms := range []float64{0.1, 1, 10, 100, 1000} {
			g.line(left, y(ms), left+panelWidth, y(ms), "#dddddd", 1)
			g.text(left-6, y(ms)+4, "end", fmt.Sprint(ms))
		}
		for rate := lowest; rate <= highest; rate *= 2 {
			g.line(x(rate), panelTop, x(rate), bottom, "#eeeeee", 1)
			g.text(x(rate), bottom+16, "middle", fmt.Sprint(rate/1000))
		}
		for _, c := range s.Curves {
			for j, p := range c.Points {
				if from := c.Points[max(0, j-1)]; panel.value(p) > 0 && panel.value(from) > 0 { // 0 if nothing succeeded
					g.line(x(float64(from.Offered)), y(panel.value(from)), x(float64(p.Offered)), y(panel.value(p)), c.color, 2)
					g.dot(x(float64(p.Offered)), y(panel.value(p)), c.color)
				}
			}
		}
	}
	for i, c := range s.Curves {
		left, baseline := panelGap+float64(i/2)*215, bottom+62+float64(i%2)*18
		g.line(left, baseline-4, left+20, baseline-4, c.color, 3)
		g.text(left+26, baseline, "start", c.Title)
	}
	return g.document(3*(panelWidth+panelGap)+20, bottom+94)
}

// logScale maps values from low to high onto coordinates, and clamps the others.
func logScale(low, high, from, to float64) func(float64) float64 {
	return func(v float64) float64 {
		return from + (to-from)*math.Log(min(max(v, low), high)/low)/math.Log(high/low)
	}
}

type svg struct{ strings.Builder }

func (g *svg) line(x1, y1, x2, y2 float64, color string, width int) {
	fmt.Fprintf(g, `<path d="M%.1f %.1fL%.1f %.1f" stroke="%s" stroke-width="%d"/>`+"\n", x1, y1, x2, y2, color, width)
}

func (g *svg) dot(x, y float64, color string) {
	fmt.Fprintf(g, `<circle cx="%.1f" cy="%.1f" r="2.5" fill="%s"/>`+"\n", x, y, color)
}

func (g *svg) text(x, y float64, anchor, text string) {
	fmt.Fprintf(g, `<text x="%.1f" y="%.1f" text-anchor="%s">%s</text>`+"\n", x, y, anchor, html.EscapeString(text))
}

// document has a white background, so that it is readable on dark pages.
func (g *svg) document(width, height float64) string {
	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %.0f %.0f" font-family="sans-serif" font-size="12">
<rect width="100%%" height="100%%" fill="#ffffff"/>
%s</svg>
`, width, height, g.String())
}
