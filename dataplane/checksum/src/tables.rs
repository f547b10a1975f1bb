//! Multiplies a CRC by a power of x on any processor. For each digit of the exponent in hexadecimal, a table does the
//! multiplication: 12 ns for three digits.

use crate::polynomial::POLYNOMIAL;

/// Multiplies a CRC by a power of x: for each of its eight digits, the sixteen products.
type Multiplication = [[u32; 16]; 8];

/// For each digit of a length, and for each of its values from 1 on.
#[repr(align(64))]
struct Multiplications([[Multiplication; 15]; 8]);

static BY_DIGIT: Multiplications = Multiplications(multiplications());

const fn apply(by: &Multiplication, crc: u32) -> u32 {
    let mut product = 0;
    let mut digit = 0;
    while digit < 8 {
        product ^= by[digit][(crc >> (4 * digit) & 15) as usize];
        digit += 1;
    }
    product
}

/// Returns the table for the power by which the lowest 32 powers have these products.
const fn multiplication(products: &[u32; 32]) -> Multiplication {
    let mut table = [[0; 16]; 8];
    let mut bit = 0;
    while bit < 32 {
        let digit = bit / 4;
        let step = 1 << (bit % 4);
        let mut value = 0;
        while value < step {
            table[digit][step + value] = table[digit][value] ^ products[bit];
            value += 1;
        }
        bit += 1;
    }
    table
}

/// Returns the table for the product of both powers.
const fn both(first: &Multiplication, second: &Multiplication) -> Multiplication {
    let mut products = [0; 32];
    let mut bit = 0;
    while bit < 32 {
        products[bit] = apply(second, apply(first, 1 << bit));
        bit += 1;
    }
    multiplication(&products)
}

const fn multiplications() -> [[Multiplication; 15]; 8] {
    let mut products = [0; 32];
    let mut bit = 0;
    while bit < 32 {
        let mut product = 1u32 << bit;
        let mut step = 0;
        while step < 8 {
            product = if product & 1 == 0 { product >> 1 } else { product >> 1 ^ POLYNOMIAL };
            step += 1;
        }
        products[bit] = product;
        bit += 1;
    }
    let mut unit = multiplication(&products);
    let mut tables = [[[[0; 16]; 8]; 15]; 8];
    let mut digit = 0;
    while digit < 8 {
        let mut table = unit;
        let mut value = 0;
        while value < 15 {
            tables[digit][value] = table;
            table = both(&table, &unit);
            value += 1;
        }
        unit = table;
        digit += 1;
    }
    tables
}

/// Multiplies a CRC by x^8n.
pub(crate) fn multiply(mut crc: u32, mut n: u64) -> u32 {
    for tables in &BY_DIGIT.0 {
        if let Some(table) = tables.get(((n & 15) as usize).wrapping_sub(1)) {
            crc = apply(table, crc);
        }
        n >>= 4;
        if n == 0 {
            break;
        }
    }
    crc
}
