// Measures two rates in alternating rounds, so that both see the same machine.

const ROUNDS = 5;

/** The broker's address. Use a release build with an empty data directory. */
export const BROKER: string = process.env["QWERQ_BROKER"] ?? "localhost:9876";

type Load = readonly [name: string, measure: () => Promise<number>];

/** Prints the median rate of each load, and their ratio. */
export async function compare([baseName, base]: Load, [otherName, other]: Load): Promise<void> {
  const baseRates: number[] = [];
  const otherRates: number[] = [];
  for (let round = 0; round < ROUNDS; round += 1) {
    baseRates.push(await base());
    otherRates.push(await other());
  }

  console.log(`${baseName}: ${Math.round(median(baseRates))} messages a second`);
  console.log(`${otherName}: ${Math.round(median(otherRates))} messages a second`);
  console.log(`ratio: ${(median(otherRates) / median(baseRates)).toFixed(2)}`);
}

function median(rates: readonly number[]): number {
  return [...rates].sort((a, b) => a - b)[Math.floor(rates.length / 2)] ?? 0;
}
