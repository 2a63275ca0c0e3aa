// What is wrong with a page for people who see little or nothing: text with a contrast below 4.5, and controls without a name.
(() => {
  const wrong = new Set();
  const canvas = document.createElement('canvas').getContext('2d', { willReadFrequently: true });
  const rgba = c => { canvas.clearRect(0, 0, 1, 1); canvas.fillStyle = c; canvas.fillRect(0, 0, 1, 1); return [...canvas.getImageData(0, 0, 1, 1).data]; };
  const light = ([r, g, b]) => [r, g, b].map(v => (v /= 255) <= .04045 ? v / 12.92 : ((v + .055) / 1.055) ** 2.4).reduce((s, v, i) => s + v * [.2126, .7152, .0722][i], 0);
  const behind = el => { for (; el; el = el.parentElement) { const c = rgba(getComputedStyle(el).backgroundColor); if (c[3] > 200) return c; } return [255, 255, 255]; };
  const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
  while (texts.nextNode()) {
    const el = texts.currentNode.parentElement, s = getComputedStyle(el);
    if (!texts.currentNode.data.trim() || !el.checkVisibility?.({ visibilityProperty: true, opacityProperty: true }) || el.closest('noscript, script, style, .skip, option, :disabled')) continue;
    const a = light(rgba(s.color)), b = light(behind(el)), ratio = (Math.max(a, b) + .05) / (Math.min(a, b) + .05);
    if (ratio < 4.5) wrong.add(`contrast ${ratio.toFixed(1)}: ${texts.currentNode.data.trim().slice(0, 30)}`);
  }
  for (const el of document.querySelectorAll('a, button, input, select, textarea, [tabindex="0"]')) {
    const name = el.getAttribute('aria-label') || el.labels?.[0]?.textContent || (el.matches('a, button') && el.textContent) || el.title;
    if (!name?.trim() && el.checkVisibility?.()) wrong.add('no name: ' + el.outerHTML.slice(0, 80));
  }
  for (const el of document.querySelectorAll('img')) if (!el.hasAttribute('alt')) wrong.add('no alt: ' + el.outerHTML);
  if (document.querySelectorAll('h1').length !== 1) wrong.add(document.querySelectorAll('h1').length + ' headings h1');
  return [...wrong];
})()
