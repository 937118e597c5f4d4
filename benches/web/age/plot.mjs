// Draws curves as SVG, in a grid of two columns.

const [WIDTH, HEIGHT] = [390, 190];
const [LEFT, RIGHT, TOP, BOTTOM] = [55, 360, 35, 155];

/**
 * The values of a curve are at equal distances, and the last one is at `requests`. `shaded` is a part of the run.
 * @type {(curves: [string, number[]][], requests: number, shaded: number[]) => string}
 */
export function plot(curves, requests, [from, to]) {
  const x = (/** @type {number} */ part) => Math.round(LEFT + part * (RIGHT - LEFT));
  const panels = curves.map(([title, values], at) => {
    const most = Number((1.1 * Math.max(...values)).toPrecision(2));
    const points = values.map((value, step) => `${x((step + 1) / values.length)},${Math.round(BOTTOM - (value / most) * (BOTTOM - TOP))}`);
    return `<g transform="translate(${(at % 2) * WIDTH} ${Math.floor(at / 2) * HEIGHT})">
<text x="${LEFT}" y="${TOP - 12}" font-weight="bold">${title}</text>
<path d="M${x(from)} ${TOP}H${x(to)}V${BOTTOM}H${x(from)}" fill="#e8e8e8"/>
<path d="M${LEFT} ${TOP}V${BOTTOM}H${RIGHT}" fill="none" stroke="black"/>
<polyline points="${points.join(" ")}" fill="none" stroke="#2a7ab0" stroke-width="2"/>
<text x="${LEFT - 6}" y="${TOP + 8}" text-anchor="end">${most}</text>
<text x="${LEFT - 6}" y="${BOTTOM + 4}" text-anchor="end">0</text>
<text x="${RIGHT}" y="${BOTTOM + 18}" text-anchor="end">${requests.toLocaleString("en")} requests</text>
</g>`;
  });
  const size = `width="${2 * WIDTH}" height="${Math.ceil(curves.length / 2) * HEIGHT}"`;
  return `<svg xmlns="http://www.w3.org/2000/svg" ${size} font-family="sans-serif" font-size="13">
<rect width="100%" height="100%" fill="white"/>
${panels.join("\n")}
</svg>
`;
}
