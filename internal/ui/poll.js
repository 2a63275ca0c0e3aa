// poll calls refresh now, and again after each interval while the page is visible. refresh gets a signal that is aborted when a newer call
// starts or the page is left, and must not draw after that. The result is what a page's open returns.
export function poll(refresh, intervalMS) {
  let timer, current, ended;
  const go = async () => {
    if (ended) return;
    clearTimeout(timer);
    current?.abort();
    const { signal } = current = new AbortController();
    await refresh(signal);
    if (!signal.aborted) timer = setTimeout(resume, intervalMS);
  };
  const resume = () => { if (!document.hidden) go(); };
  document.addEventListener('visibilitychange', resume);
  queueMicrotask(go); // refresh may refer to the result
  return { go, end() { ended = true; current?.abort(); clearTimeout(timer); document.removeEventListener('visibilitychange', resume); } };
}
