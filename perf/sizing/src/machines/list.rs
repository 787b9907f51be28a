//! The machine types in a file, with their resources and prices.

use std::collections::BTreeMap;
use std::path::Path;

use corelog_perf_engine::input::spelling::did_you_mean;
use corelog_perf_engine::plural::counted;

use super::field::{Field, Header};
use super::machine::Machine;
use super::number::{self, DecimalMark};
use super::price::{PRICE_MAX, PricePerGb, PriceUnit, ProvisionedPrice};
use super::resource_cell::{self, Amount};
use super::sheet::{Cell, Problem, Sheet};
use super::{csv_sheet, yaml_sheet};

/// The most machine types in a list. It is limited because each needs its own sizing calculation.
const MACHINES_MAX: usize = 2_000;

/// A row that starts with one of these labels is a spreadsheet's summary row, not a machine.
const SUMMARY_LABELS: [&str; 5] = ["total", "totals", "grand total", "sum", "average"];

/// The texts that a price list shows for a machine type that a region does not offer.
const UNAVAILABLE: [&str; 5] = ["unavailable", "not available", "n/a", "na", "not supported"];

/// An error in a machine list. The message names the file and, if possible, the line and the column.
#[derive(Debug, thiserror::Error)]
#[error("--machines {0}")]
pub struct MachinesError(pub String);

/// What the flags say about the volumes, for the machines whose rows do not say it.
#[derive(Clone, Copy, Debug)]
pub struct VolumePrices {
    pub storage: Option<PricePerGb>,
    pub throughput: Option<ProvisionedPrice>,
    pub iops: Option<ProvisionedPrice>,
    pub included_bytes_per_s: Option<u64>,
    pub included_iops: Option<u64>,
}

#[derive(Debug, Default)]
pub struct MachineList {
    pub title: Option<String>,
    pub currency: Option<&'static str>,
    /// Never empty.
    pub machines: Vec<Machine>,
    /// Messages about the parts of the file that were ignored.
    pub warnings: Vec<String>,
}

impl MachineList {
    /// Parses a machine list. `file` is the file name for error messages, and its extension selects the format.
    pub fn parse(file: &str, text: &str) -> Result<Self, MachinesError> {
        let text = text.replace("\r\n", "\n").replace('\r', "\n");
        let list = sheet(file, &text).and_then(|sheet| Self::of(file, sheet));
        list.map_err(|problem| MachinesError(problem.in_file(file)))
    }

    /// Sets the price of cross-rack traffic for the machines that have none.
    pub fn fill_in(&mut self, price: PricePerGb) -> Result<(), MachinesError> {
        self.use_currency(price.currency)
            .map_err(|message| MachinesError(format!("with --cross-rack-price: {message}")))?;
        for machine in &mut self.machines {
            machine.cross_rack_price_per_gb.get_or_insert(price.per_gb);
        }
        Ok(())
    }

    /// Sets the prices that the machines with a volume lack. Fails if a volume then has an included
    /// amount but no price for more.
    pub fn fill_in_volumes(&mut self, prices: VolumePrices) -> Result<(), MachinesError> {
        for (flag, currency) in [
            ("storage", prices.storage.and_then(|price| price.currency)),
            (
                "throughput",
                prices.throughput.and_then(|price| price.currency),
            ),
            ("iops", prices.iops.and_then(|price| price.currency)),
        ] {
            self.use_currency(currency)
                .map_err(|message| MachinesError(format!("with --{flag}-price: {message}")))?;
        }
        for machine in self
            .machines
            .iter_mut()
            .filter(|machine| machine.has_volume())
        {
            if let Some(price) = prices.storage.filter(|_| !machine.has_storage_price()) {
                machine.storage_price_per_gb_month = price.per_gb;
            }
            for (name, own, price, field, included) in [
                (
                    "throughput",
                    &mut machine.throughput_price_per_mb_s_month,
                    prices.throughput,
                    Field::IncludedRate,
                    prices.included_bytes_per_s,
                ),
                (
                    "iops",
                    &mut machine.iops_price_per_month,
                    prices.iops,
                    Field::IncludedIops,
                    prices.included_iops,
                ),
            ] {
                *own = own.or(price.map(|price| price.per_month));
                if let Some(included) = included {
                    machine.resources.entry(field).or_insert(included);
                }
                if own.is_none()
                    && machine
                        .resources
                        .get(&field)
                        .is_some_and(|amount| *amount > 0)
                {
                    return Err(MachinesError(format!(
                        "lists {} with included {name}, but without a price for more; set --{name}-price",
                        machine.name
                    )));
                }
            }
        }
        Ok(())
    }

    fn of(file: &str, sheet: Sheet) -> Result<Self, Problem> {
        if sheet.rows.len() > MACHINES_MAX {
            return Err(Problem::of_file(format!(
                "the list has more than {MACHINES_MAX} machines"
            )));
        }
        let mut list = Self {
            title: sheet.title,
            ..Self::default()
        };
        for key in &sheet.other_keys {
            list.warnings
                .push(format!("Ignored the key '{key}' beside the machines."));
        }
        let mut headers = BTreeMap::new();
        for cell in sheet.rows.iter().flatten() {
            headers
                .entry(cell.header.as_str())
                .or_insert_with(|| Header::parse(&cell.header));
        }
        list.drop_special_prices(&mut headers);
        let (mut unavailable, mut rows) = (Vec::new(), Vec::new());
        let numbers = sheet.rows.iter().flatten().filter(|cell| {
            let header = headers[cell.header.as_str()].as_ref();
            header.is_some_and(|header| header.field != Field::Name)
        });
        let mark = DecimalMark::of(
            numbers.map(|cell| cell.text.as_str()),
            sheet.prefers_decimal_point,
        );
        for row in sheet
            .rows
            .iter()
            .filter(|row| !row.iter().all(Cell::is_blank))
        {
            let mut filled = row.iter().filter(|cell| !cell.is_blank());
            if let (Some(note), None) = (filled.next(), filled.next()) {
                list.warnings.push(format!(
                    "Ignored the row '{}', which has only one value.",
                    note.text
                ));
                continue;
            }
            if let Some(label) = row.iter().find(|cell| !cell.is_blank())
                && SUMMARY_LABELS.contains(&label.text.to_lowercase().trim_end_matches(':'))
            {
                list.warnings
                    .push(format!("Ignored the row '{}'.", label.text));
                continue;
            }
            let is_price = |cell: &&Cell| {
                let header = headers[cell.header.as_str()].as_ref();
                header.is_some_and(|header| header.field == Field::Price)
            };
            let mut prices = row.iter().filter(is_price).peekable();
            if prices.peek().is_some()
                && prices.all(|cell| UNAVAILABLE.contains(&cell.text.to_lowercase().as_str()))
            {
                unavailable.push(row[0].text.as_str());
                continue;
            }
            let machine = list.machine(row, &headers, mark)?;
            list.machines.push(machine);
            rows.push(row.as_slice());
        }
        list.note_empty_prices(file, &rows, &headers);
        if list.machines.is_empty() {
            return Err(Problem::of_file(
                "the list has no machine with a name and a price",
            ));
        }
        if let Some(first) = unavailable.first() {
            let rows = counted(unavailable.len(), "machine");
            list.warnings.push(format!(
                "Ignored {rows} whose price is not available, such as '{first}'."
            ));
        }
        let unknown: Vec<String> = headers
            .keys()
            .filter(|text| Header::parse(text).is_none())
            .map(|text| format!("'{text}'{}", did_you_mean(Header::suggestion(text))))
            .collect();
        if !unknown.is_empty() {
            list.warnings
                .push(format!("Ignored unknown columns: {}", unknown.join("; ")));
        }
        Ok(list)
    }

    /// `rows` has the cells of each machine.
    fn note_empty_prices(
        &mut self,
        file: &str,
        rows: &[&[Cell]],
        headers: &BTreeMap<&str, Option<Header>>,
    ) {
        for field in [Field::StoragePrice, Field::CrossRackPrice] {
            let is_of_field = |cell: &&Cell| {
                let header = headers[cell.header.as_str()].as_ref();
                header.is_some_and(|header| header.field == field)
            };
            let mut cells = rows.iter().copied().flatten().filter(is_of_field);
            let Some(filled) = cells.find(|cell| !cell.is_blank()) else {
                continue;
            };
            for (machine, row) in self.machines.iter_mut().zip(rows) {
                if row.iter().filter(is_of_field).all(Cell::is_blank) {
                    let place = row.iter().find(is_of_field).unwrap_or(&row[0]).place;
                    let cell = Problem::at(place, &filled.header).in_file(file);
                    machine.empty_prices.insert(field, cell);
                }
            }
        }
    }

    /// Leaves only the on-demand price, if the list has one beside reserved or spot prices.
    fn drop_special_prices(&mut self, headers: &mut BTreeMap<&str, Option<Header>>) {
        let rank = |header: &Option<Header>| {
            Some(
                header
                    .as_ref()
                    .filter(|header| header.field == Field::Price)?
                    .rank,
            )
        };
        let lowest = headers.values().filter_map(rank).min();
        let mut dropped = Vec::new();
        for (text, header) in headers
            .iter_mut()
            .filter(|(_, header)| rank(header) > lowest)
        {
            *header = None;
            dropped.push(format!("'{text}'"));
        }
        if !dropped.is_empty() {
            self.warnings.push(format!(
                "Used the on-demand price, and ignored {}.",
                dropped.join(", ")
            ));
        }
    }

    fn machine(
        &mut self,
        row: &[Cell],
        headers: &BTreeMap<&str, Option<Header>>,
        mark: DecimalMark,
    ) -> Result<Machine, Problem> {
        let mut known: Vec<(&Header, &Cell)> = row
            .iter()
            .filter_map(|cell| Some((headers[cell.header.as_str()].as_ref()?, cell)))
            .collect();
        known.sort_by_key(|(header, _)| header.rank);
        for field in [Field::Name, Field::Price] {
            let cells = || known.iter().filter(|(header, _)| header.field == field);
            if cells().all(|(_, cell)| cell.is_blank()) {
                return Err(match cells().next() {
                    Some((_, cell)) => cell.problem("the value is missing"),
                    None => Problem::at(
                        row[0].place,
                        format!("this machine has no {}", field.name()),
                    ),
                });
            }
        }
        let (mut machine, mut seen) = (Machine::default(), BTreeMap::new());
        // A disk space of `N/A` means that the machine has no local disk. An empty cell only means that the size is not given.
        machine.needs_volume = known.iter().any(|(header, cell)| {
            header.field == Field::DiskSpace && cell.is_blank() && !cell.text.is_empty()
        });
        for (header, cell) in known.into_iter().filter(|(_, cell)| !cell.is_blank()) {
            let read = match (header.field, seen.insert(header.field, &cell.header)) {
                (Field::Name, Some(_)) => Ok(()),
                (_, Some(other)) => Err(format!(
                    "'{other}' has the same meaning; remove one of the two"
                )),
                (Field::Name, None) => {
                    machine.name.clone_from(&cell.text);
                    Ok(())
                }
                (field, None) if Field::PRICES.contains(&field) => {
                    self.read_price(&mut machine, header, &cell.text, mark)
                }
                (field, None) => resource_cell::read(header, &cell.text, mark).map(|amount| {
                    if amount == Amount::Vague {
                        self.note_vague(cell);
                    }
                    if field == Field::DiskSpace && matches!(amount, Amount::Exact(_)) {
                        machine.disk_count = resource_cell::disk_count(&cell.text);
                    }
                    machine.set(field, amount);
                }),
            };
            read.map_err(|message| cell.problem(message))?;
        }
        machine.apply_volume_rate();
        Ok(machine)
    }

    fn note_vague(&mut self, cell: &Cell) {
        let warning = format!(
            "Ignored '{}' in the column '{}', because it gives no amount.",
            cell.text, cell.header
        );
        if !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }

    fn read_price(
        &mut self,
        machine: &mut Machine,
        header: &Header,
        text: &str,
        mark: DecimalMark,
    ) -> Result<(), String> {
        let not_a_price = || format!("'{text}' is not a price; use a value such as 1200 or $0.08");
        let number = number::split(text).ok_or_else(not_a_price)?;
        let (own, others) = PriceUnit::parse(&format!("{} {}", number.before, number.after));
        let unit = own.or(&PriceUnit::parse(&header.unit).0);
        // Read the comma in a monthly price such as `$1,200` as a thousands separator. In an hourly price, it could be a decimal comma instead.
        let has_thousands = header.field == Field::Price
            && unit.periods_per_month.is_some_and(|count| count <= 1.0)
            && matches!(number.before, "$" | "£")
            && !number.digits.contains('.');
        let mark = if has_thousands { mark.or_point() } else { mark };
        let value = mark.read(number.digits)?;
        // Reject unknown words, excessive prices and negative prices. Accounting formats write a negative amount in parentheses.
        let provisioned = match header.field {
            Field::ThroughputPrice => unit.of_throughput(value, &others),
            Field::IopsPrice => unit.of_iops(value, &others),
            _ => None,
        };
        if !others.is_empty() && provisioned.is_none()
            || number.before.contains(['-', '−', '('])
            || value > PRICE_MAX
        {
            return Err(not_a_price());
        }
        self.use_currency(unit.currency)?;
        machine.has_free_storage |= header.field == Field::StoragePrice && value == 0.0;
        let per_gb = unit.bytes.map(|bytes| value * 1e9 / bytes as f64);
        match (header.field, per_gb, unit.periods_per_month) {
            (Field::Price, None, Some(periods)) => machine.price_per_month = value * periods,
            (Field::StoragePrice, None, Some(periods)) => {
                machine.storage_price_per_month = value * periods
            }
            (Field::StoragePrice, Some(per_gb), periods) => {
                machine.storage_price_per_gb_month = per_gb * periods.unwrap_or(1.0);
            }
            (Field::CrossRackPrice, Some(per_gb), _) => {
                machine.cross_rack_price_per_gb = Some(per_gb)
            }
            (Field::ThroughputPrice, ..) => machine.throughput_price_per_mb_s_month = provisioned,
            (Field::IopsPrice, None, _) => machine.iops_price_per_month = provisioned,
            (Field::Price, ..) => {
                return Err(format!(
                    "'{text}' needs a period; name the column price_per_month or price_per_hour"
                ));
            }
            (field, ..) => {
                return Err(format!(
                    "'{text}' needs a unit; name the column {}",
                    field.name()
                ));
            }
        }
        Ok(())
    }

    /// Records a price's currency, and fails if it differs from that of earlier prices. A price without a currency is assumed to match.
    fn use_currency(&mut self, currency: Option<&'static str>) -> Result<(), String> {
        match (self.currency, currency) {
            (Some(first), Some(other)) if first != other => Err(format!(
                "this price is in {other}, but other prices are in {first}; use one currency"
            )),
            _ => {
                self.currency = self.currency.or(currency);
                Ok(())
            }
        }
    }
}

fn sheet(file: &str, text: &str) -> Result<Sheet, Problem> {
    if text.contains('\0') {
        return Err(Problem::of_file(
            "not a text file; export a spreadsheet as CSV",
        ));
    }
    let extension = Path::new(file)
        .extension()
        .unwrap_or_default()
        .to_ascii_lowercase();
    match extension.to_str() {
        Some("yaml" | "yml" | "json") => yaml_sheet::parse(text),
        Some("csv" | "tsv") => csv_sheet::parse(text),
        _ => yaml_sheet::parse(text).or_else(|_| csv_sheet::parse(text)),
    }
}
