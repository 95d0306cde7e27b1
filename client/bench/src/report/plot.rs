//! Line charts as SVG, and the chart of latencies by quantile.

use std::fmt::Write as _;

use crate::histogram::Latencies;

const WIDTH: f64 = 800.0;
const HEIGHT: f64 = 440.0;
const LEFT: f64 = 80.0;
const RIGHT: f64 = 20.0;
const TOP: f64 = 76.0;
const BOTTOM: f64 = 60.0;

/// Number of nines at the right edge: 99.999 %.
const NINES_MAX: f64 = 5.0;

/// Number of points between two nines. Each nine has the same width.
const POINTS_PER_NINE: u32 = 40;

/// Colours that are also distinguishable with red-green colour blindness.
const COLOURS: [&str; 5] = ["#0072b2", "#d55e00", "#009e73", "#e69f00", "#cc79a7"];

/// An axis with its labels. Positions are in its own units, for instance logarithms.
#[derive(Clone, Debug)]
pub struct Axis {
    /// The positions of both ends.
    pub range: (f64, f64),
    /// Labelled positions.
    pub ticks: Vec<(f64, String)>,
}

impl Axis {
    /// A logarithmic axis for these values, with a label for each power of ten. Its positions are logarithms.
    pub fn decades(values: impl Iterator<Item = f64>, label: impl Fn(f64) -> String) -> Self {
        let (mut lowest, mut highest) = (f64::MAX, f64::MIN);
        values.filter(|value| *value > 0.0).for_each(|value| {
            (lowest, highest) = (lowest.min(value.log10()), highest.max(value.log10()));
        });
        if lowest > highest {
            (lowest, highest) = (0.0, 1.0);
        }
        let (first, last) = (lowest.floor() as i32, (highest.ceil() as i32).max(lowest.floor() as i32 + 1));
        let tick = |decade: i32| (f64::from(decade), label(10_f64.powi(decade)));
        Self { range: (first.into(), last.into()), ticks: (first..=last).map(tick).collect() }
    }

    /// The share of the axis before a position.
    fn share(&self, position: f64) -> f64 {
        let (first, last) = self.range;
        ((position - first) / (last - first)).clamp(0.0, 1.0)
    }
}

/// A chart with some lines.
#[derive(Clone, Debug)]
pub struct Chart {
    /// The heading.
    pub title: String,
    /// The text below the horizontal axis.
    pub caption: String,
    /// The horizontal axis.
    pub x: Axis,
    /// The vertical axis.
    pub y: Axis,
    /// The lines: their names, and the positions of their points.
    pub lines: Vec<(String, Vec<(f64, f64)>)>,
}

impl Chart {
    /// The chart as SVG.
    pub fn draw(&self) -> String {
        let x = |position| LEFT + self.x.share(position) * (WIDTH - LEFT - RIGHT);
        let y = |position| HEIGHT - BOTTOM - self.y.share(position) * (HEIGHT - TOP - BOTTOM);
        let mut svg = format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {HEIGHT}\" font-family=\"sans-serif\" \
             font-size=\"13\">\n<rect width=\"100%\" height=\"100%\" fill=\"white\"/>\n"
        );
        text(&mut svg, (LEFT, 20.0), "start", &self.title);
        for (at, label) in &self.x.ticks {
            line(&mut svg, (x(*at), TOP), (x(*at), HEIGHT - BOTTOM));
            text(&mut svg, (x(*at), HEIGHT - BOTTOM + 20.0), "middle", label);
        }
        text(&mut svg, (f64::midpoint(LEFT, WIDTH), HEIGHT - 15.0), "middle", &self.caption);
        for (at, label) in &self.y.ticks {
            line(&mut svg, (LEFT, y(*at)), (WIDTH - RIGHT, y(*at)));
            text(&mut svg, (LEFT - 8.0, y(*at) + 4.0), "end", label);
        }
        for (index, (name, points)) in self.lines.iter().enumerate() {
            let colour = COLOURS[index % COLOURS.len()];
            let points: Vec<String> =
                points.iter().map(|point| format!("{:.1},{:.1}", x(point.0), y(point.1))).collect();
            // Writing to a string cannot fail.
            let _ = writeln!(
                svg,
                "<polyline points=\"{}\" fill=\"none\" stroke=\"{colour}\" stroke-width=\"2\"/>",
                points.join(" ")
            );
            // The legend has three rows.
            let (x, y) = (LEFT + WIDTH / 3.0 * (index / 3) as f64, 38.0 + 16.0 * (index % 3) as f64);
            let _ = writeln!(
                svg,
                "<rect x=\"{x:.0}\" y=\"{}\" width=\"14\" height=\"4\" fill=\"{colour}\"/>",
                y - 6.0
            );
            text(&mut svg, (x + 20.0, y), "start", name);
        }
        svg.push_str("</svg>\n");
        svg
    }
}

/// Draws a line for each histogram.
pub(super) fn draw(title: &str, series: &[(String, Latencies)]) -> String {
    let ends = series.iter().flat_map(|(_, latencies)| [latencies.min().max(1), latencies.max().max(2)]);
    let y = Axis::decades(ends.map(|nanoseconds| nanoseconds as f64), duration);
    let share = |nines: u32| {
        let percent = 100.0 - 100.0 * 0.1_f64.powi(nines as i32);
        (f64::from(nines), format!("{percent:.*} %", nines.saturating_sub(2) as usize))
    };
    let x = Axis { range: (0.0, NINES_MAX), ticks: (0..=NINES_MAX as u32).map(share).collect() };
    let points = |latencies: &Latencies| {
        let point = |step| {
            let nines = f64::from(step) / f64::from(POINTS_PER_NINE);
            let nanoseconds = latencies.value_at_quantile(1.0 - 10_f64.powf(-nines));
            (nines, (nanoseconds.max(1) as f64).log10())
        };
        (0..=NINES_MAX as u32 * POINTS_PER_NINE).map(point).collect()
    };
    let lines = series.iter().map(|(name, latencies)| (name.clone(), points(latencies))).collect();
    let caption = "of messages were delivered within".to_owned();
    Chart { title: format!("Latency: {title}"), caption, x, y, lines }.draw()
}

fn line(svg: &mut String, (x1, y1): (f64, f64), (x2, y2): (f64, f64)) {
    let _ = writeln!(svg, "<path d=\"M{x1:.1} {y1:.1}L{x2:.1} {y2:.1}\" stroke=\"#ddd\"/>");
}

fn text(svg: &mut String, (x, y): (f64, f64), anchor: &str, text: &str) {
    let text = text.replace('&', "&amp;").replace('<', "&lt;");
    let _ = writeln!(svg, "<text x=\"{x:.1}\" y=\"{y:.1}\" text-anchor=\"{anchor}\">{text}</text>");
}

fn duration(nanoseconds: f64) -> String {
    match nanoseconds {
        ns if ns < 1e3 => format!("{ns:.0} ns"),
        ns if ns < 1e6 => format!("{:.0} µs", ns / 1e3),
        ns if ns < 1e9 => format!("{:.0} ms", ns / 1e6),
        ns => format!("{:.0} s", ns / 1e9),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::histogram::latencies;

    #[test]
    fn a_plot_is_valid_svg_with_a_line_per_result() {
        let mut few = latencies();
        (1..=1000).for_each(|step| few.saturating_record(step * 1000));
        let svg = draw("1 < 2", &[("one & only".to_owned(), few), ("nothing".to_owned(), latencies())]);
        assert!(svg.starts_with("<svg ") && svg.ends_with("</svg>\n"));
        assert!(svg.contains("1 &lt; 2") && svg.contains("one &amp; only") && svg.contains("99.9 %"));
        assert_eq!(svg.matches("<polyline").count(), 2);
        assert!(!svg.contains("NaN") && !svg.contains("inf"));
    }
}
